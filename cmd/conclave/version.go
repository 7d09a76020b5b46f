package main

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/urfave/cli/v2"
	etcdversion "go.etcd.io/etcd/api/v3/version"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/version"
)

func versionCommand() *cli.Command {
	return &cli.Command{
		Name:  "version",
		Usage: "Print the conclave and etcd API versions",
		Action: func(c *cli.Context) error {
			tool := cmdline.Etcdctl
			if c.App.Name == cmdline.Etcdutl {
				tool = cmdline.Etcdutl
			}
			text := ownFirst(c.App.Name, "conclave version: "+version.Conclave+"\n", tool+" version: "+etcdversion.Version+"\nAPI version: "+etcdversion.APIVersion+"\n")
			return session.PrintTextOrJSON(c, text+"Git SHA: "+revision()+"\n", session.Fields{
				"version": version.Conclave, "etcdctl_version": etcdversion.Version, "api_version": etcdversion.APIVersion, "git_sha": revision(),
			})
		},
	}
}

// printServerVersion prints what `conclave --version` says: its own line and
// etcd's four, which tools read the etcd version from.
func printServerVersion(w io.Writer, program string) error {
	_, err := io.WriteString(w, ownFirst(program, "conclave Version: "+version.Conclave+"\n",
		fmt.Sprintf("etcd Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n",
			version.EtcdServer, revision(), runtime.Version(), runtime.GOOS, runtime.GOARCH)))
	return err
}

// ownFirst puts conclave's own lines first, except in etcd's programs: scripts read the first line
// of those.
func ownFirst(program, conclaveLines, etcdLines string) string {
	if program == cmdline.Conclave {
		return conclaveLines + etcdLines
	}
	return etcdLines + conclaveLines
}

// pseudoVersion is the version that the go command gives to a commit without a tag.
var pseudoVersion = lazy.Regexp(`^v.*[-.]\d{14}-([0-9a-f]{9})[0-9a-f]{3}$`)

// revision returns the first nine digits of the commit that the binary was built from. After "go install" of a
// tag, only the module version is known.
func revision() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" && len(s.Value) >= 9 {
			return s.Value[:9]
		}
	}
	if m := pseudoVersion().FindStringSubmatch(info.Main.Version); m != nil {
		return m[1]
	}
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return "unknown (module " + v + ")"
	}
	return "unknown"
}
