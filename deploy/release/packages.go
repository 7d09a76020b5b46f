package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers the format
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm" // registers the format
)

// units lists the files of deploy/systemd and their install directories. Those in /etc are configuration files,
// which an upgrade does not replace.
var units = []struct {
	name, to string
	mode     os.FileMode
}{
	{"conclave.service", "/usr/lib/systemd/system/", 0o644},
	{"conclave-backup.service", "/usr/lib/systemd/system/", 0o644},
	{"conclave-backup.timer", "/usr/lib/systemd/system/", 0o644},
	{"backup", "/usr/lib/conclave/", 0o755},
	{"conclave.yaml", "/etc/conclave/", 0o644},
	{"conclave.env", "/etc/conclave/", 0o600}, // it may have a password
}

// completions lists the install path of each shell's completion script. %s stands for the program name.
var completions = []struct{ shell, deb, rpm string }{
	{"bash", "/usr/share/bash-completion/completions/%s", "/usr/share/bash-completion/completions/%s"},
	{"zsh", "/usr/share/zsh/vendor-completions/_%s", "/usr/share/zsh/site-functions/_%s"},
	{"fish", "/usr/share/fish/vendor_completions.d/%s.fish", "/usr/share/fish/vendor_completions.d/%s.fish"},
}

// completionsFor writes the completion scripts for a program name to the directory work, and returns their package
// entries for format (deb or rpm).
func completionsFor(src source, name, format, work string) (files.Contents, error) {
	var out files.Contents
	for _, c := range completions {
		text, err := os.ReadFile(filepath.Join(src.root, "cmd", "conclave", "commands", "completion", "conclave."+c.shell))
		if err != nil {
			return nil, err
		}
		path := filepath.Join(work, name+"."+c.shell)
		if err := os.WriteFile(path, bytes.ReplaceAll(text, []byte("conclave"), []byte(name)), 0o600); err != nil {
			return nil, err
		}
		to := map[string]string{"deb": c.deb, "rpm": c.rpm}[format]
		out = append(out, file(path, fmt.Sprintf(to, name), 0o644))
	}
	return out, nil
}

// manualFor writes the manual to the directory work, and returns its package entries.
func manualFor(src source, work string) (files.Contents, error) {
	manual, err := src.readManual()
	if err != nil {
		return nil, err
	}
	var out files.Contents
	for i, e := range manual {
		path := filepath.Join(work, fmt.Sprint("manual-", i))
		if err := os.WriteFile(path, e.content, 0o600); err != nil {
			return nil, err
		}
		out = append(out, file(path, "/usr/share/doc/conclave/"+e.name, 0o644))
	}
	return out, nil
}

// writePackages writes the .deb and the .rpm of a binary.
func writePackages(src source, b binary, out string) error {
	for _, format := range []string{"deb", "rpm"} {
		info := src.describe("conclave", b.arch)
		info.Description = "etcd-compatible replicated key-value store with peer discovery and a built-in CA"
		// The script that creates the user calls useradd.
		info.Depends = map[string][]string{"deb": {"passwd"}, "rpm": {"/usr/sbin/useradd"}}[format]
		info.Contents = files.Contents{
			file(b.path, "/usr/bin/conclave", 0o755),
			file(filepath.Join(src.root, "LICENSE"), "/usr/share/doc/conclave/copyright", 0o644),
			file(b.notices, "/usr/share/doc/conclave/"+noticesName, 0o644),
			file(filepath.Join(src.root, "docs", "reference", "conclave.1"), "/usr/share/man/man1/conclave.1", 0o644),
		}

		manual, err := manualFor(src, filepath.Dir(b.path))
		if err != nil {
			return err
		}
		info.Contents = append(info.Contents, manual...)

		shells, err := completionsFor(src, "conclave", format, filepath.Dir(b.path))
		if err != nil {
			return err
		}
		info.Contents = append(info.Contents, shells...)

		for _, u := range units {
			c := file(filepath.Join(src.root, "deploy", "systemd", u.name), u.to+u.name, u.mode)
			if u.to == "/etc/conclave/" {
				c.Type = files.TypeConfigNoReplace
			}
			info.Contents = append(info.Contents, c)
		}

		scripts := filepath.Join(src.root, "deploy", "release", "scripts")
		info.Scripts = nfpm.Scripts{
			PostInstall: filepath.Join(scripts, "postinstall.sh"),
			PreRemove:   filepath.Join(scripts, "preremove.sh"),
			PostRemove:  filepath.Join(scripts, "postremove.sh"),
		}
		if err := writePackage(info, format, filepath.Join(out, src.name(b.arch+"."+format))); err != nil {
			return err
		}
	}
	return nil
}

// writeLinks writes the conclave-etcd-compat packages, which install etcd, etcdctl and etcdutl as links to conclave.
func writeLinks(src source, work, out string) error {
	for _, format := range []string{"deb", "rpm"} {
		info := src.describe("conclave-etcd-compat", "all")
		info.Description = "conclave under the names etcd, etcdctl and etcdutl"
		info.Depends = []string{"conclave"}
		info.Conflicts = []string{"etcd", "etcd-server", "etcd-client"}
		if format == "deb" {
			replaceService(info, src)
		}

		for _, name := range etcdNames {
			info.Contents = append(info.Contents, &files.Content{Source: "conclave", Destination: "/usr/bin/" + name, Type: files.TypeSymlink})
			if name == "etcd" { // the server has no commands
				continue
			}
			shells, err := completionsFor(src, name, format, work)
			if err != nil {
				return err
			}
			info.Contents = append(info.Contents, shells...)
		}

		if err := writePackage(info, format, filepath.Join(out, "conclave-etcd-compat_"+src.version+"_all."+format)); err != nil {
			return err
		}
	}
	return nil
}

// replaceService adds the unit and the scripts that take over the service of Debian's etcd-server. The rpm
// has neither: its distributions keep etcd's settings and data elsewhere, so this unit would start empty.
func replaceService(info *nfpm.Info, src source) {
	dir := filepath.Join(src.root, "deploy", "release", "scripts", "etcd-compat")
	// An older binary converts the data directory even while its peers run etcd.
	info.Depends = []string{"conclave (>= " + src.version + ")", "passwd", "init-system-helpers"}
	info.Contents = append(info.Contents, file(filepath.Join(dir, "etcd.service"), "/usr/lib/systemd/system/etcd.service", 0o644))
	info.Scripts = nfpm.Scripts{
		PreInstall: filepath.Join(dir, "preinst.sh"), PostInstall: filepath.Join(dir, "postinst.sh"),
		PreRemove: filepath.Join(dir, "prerm.sh"), PostRemove: filepath.Join(dir, "postrm.sh"),
	}
}

// etcdNames are the names of etcd's programs, under which the binary can also run.
var etcdNames = []string{"etcd", "etcdctl", "etcdutl"}

// describe returns the fields that all packages have in common.
func (s source) describe(name, arch string) *nfpm.Info {
	return &nfpm.Info{
		Name: name, Arch: arch, Platform: "linux", Version: s.version, MTime: s.time,
		Section: "database", Priority: "optional", License: "Apache-2.0", Vendor: "conclave",
		Maintainer: "The conclave authors <conclave@localhost>", Homepage: repository,
		DisableGlobbing: true,
		Overridables:    nfpm.Overridables{RPM: nfpm.RPM{BuildHost: "localhost"}}, // not this machine's name
	}
}

func file(from, to string, mode os.FileMode) *files.Content {
	return &files.Content{Source: from, Destination: to, FileInfo: &files.ContentFileInfo{Mode: mode, Owner: "root", Group: "root"}}
}

func writePackage(info *nfpm.Info, format, path string) error {
	packager, err := nfpm.Get(format)
	if err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(packager.Package(nfpm.WithDefaults(info), f), f.Close())
}
