package main

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Messages say "see docs/recovery.md", so each package and archive has every page and picture under that path.
func TestManual_inPackagesAndArchives(t *testing.T) {
	src := source{root: filepath.Join("..", ".."), version: "1.2.3", etcd: "3.8.9", time: time.Unix(1e9, 0)}
	out := t.TempDir()
	b := binary{os: "linux", arch: "amd64", path: filepath.Join(out, "program"), notices: filepath.Join(src.root, "LICENSE")}
	if err := os.WriteFile(b.path, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	for _, write := range []func(source, binary, string) error{writeArchive, writeEtcdArchive, writePackages} {
		if err := write(src, b, out); err != nil {
			t.Fatal(err)
		}
	}

	want := []string{
		"README.md", "CHANGELOG.md", "docs/recovery.md", "deploy/ansible/playbook.yaml", "deploy/ansible/tasks/install.yaml",
		"deploy/firewall/conclave.nft", "deploy/monitoring/alerts.yaml", "deploy/kubernetes/chart/templates/_pod.tpl",
	}
	if err := fs.WalkDir(os.DirFS(src.root), "docs", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && d.Name() != "conclave.1" && !strings.HasPrefix(d.Name(), ".") {
			want = append(want, name)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}

	for list, dir := range map[string]string{
		"tar -tf conclave_1.2.3_linux_amd64.tar.gz":             "conclave_1.2.3_linux_amd64/",
		"tar -tf conclave_1.2.3_etcd-v3.8.9-linux-amd64.tar.gz": "etcd-v3.8.9-linux-amd64/",
		"dpkg-deb --contents conclave_1.2.3_amd64.deb":          "/usr/share/doc/conclave/",
		"rpm -qlp conclave_1.2.3_amd64.rpm":                     "/usr/share/doc/conclave/",
	} {
		cmd := exec.Command("sh", "-c", list)
		cmd.Dir = out
		files, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", list, err, files)
		}

		for _, name := range want {
			if !strings.Contains(string(files), dir+name+"\n") {
				t.Errorf("%s: no %s", list, dir+name)
			}
		}
	}
}

func TestManual_linksToSourceLeadToRepository(t *testing.T) {
	manual, err := source{root: filepath.Join("..", "..")}.readManual()
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, e := range manual {
		all.Write(e.content)
	}

	for link, want := range map[string]bool{
		"](../test/":                           false,
		"](../internal/":                       false,
		"](../deploy/dns)":                     true,
		"](auth.md#":                           true,
		"](" + repository + "/blob/main/test/": true,
		"](" + repository + "/blob/main/docs/auth.md": false,
	} {
		if got := strings.Contains(all.String(), link); got != want {
			t.Errorf("the manual contains %q: %t, want %t", link, got, want)
		}
	}
}
