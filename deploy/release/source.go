package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"time"
)

// source is the source tree of a release.
type source struct {
	root    string
	version string    // without v
	etcd    string    // the version of etcd that the program reports
	time    time.Time // the commit time, used for every file in the archives
}

func readSource(root string) (source, error) {
	s := source{root: root}
	file := filepath.Join(root, "internal", "base", "version", "doc.go")
	text, err := os.ReadFile(file)
	if err != nil {
		return s, err
	}

	for name, version := range map[string]*string{"Conclave": &s.version, "EtcdServer": &s.etcd} {
		found := regexp.MustCompile(`(?m)^(?:const |\t)` + name + ` += "(\d+\.\d+\.\d+)"$`).FindSubmatch(text)
		if found == nil {
			return s, fmt.Errorf("%s has no constant %s with a version like 1.2.3", file, name)
		}
		*version = string(found[1])
	}

	epoch := os.Getenv("SOURCE_DATE_EPOCH")
	if epoch == "" {
		out, err := exec.Command("git", "-C", root, "log", "-1", "--format=%ct").Output()
		if err != nil {
			return s, fmt.Errorf("read the time of the commit: %w; outside of a repository set SOURCE_DATE_EPOCH", withStderr(err))
		}
		epoch = strings.TrimSpace(string(out))
	}

	seconds, err := strconv.ParseInt(epoch, 10, 64)
	if err != nil {
		return s, fmt.Errorf("SOURCE_DATE_EPOCH=%q is not a valid number of seconds", epoch)
	}
	s.time = time.Unix(seconds, 0).UTC()
	return s, nil
}

// binary is the program for one target.
type binary struct {
	os, arch string
	path     string
	info     *debug.BuildInfo
	notices  string // file with the licences of what is in it
}

// compile builds the binary at b.path, without this machine's paths, GOFLAGS or workspace.
func compile(src source, b binary) error {
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=auto", "-ldflags=-s -w", "-o", b.path, "./cmd/conclave")
	cmd.Dir = src.root
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=", "GOWORK=off", "GOOS="+b.os, "GOARCH="+b.arch)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build for %s/%s: %w\n%s", b.os, b.arch, err, out)
	}
	return nil
}

// build returns the program for a target. It compiles it, unless the target has the form OS/ARCH=FILE.
func build(src source, work, target string) (binary, error) {
	target, prebuilt, _ := strings.Cut(target, "=")
	system, arch, ok := strings.Cut(target, "/")
	if !ok {
		return binary{}, fmt.Errorf("target %q: expected OS/ARCH, such as linux/amd64", target)
	}

	b := binary{os: system, arch: arch, path: filepath.Join(work, system+"-"+arch)}
	b.notices = b.path + "-" + noticesName
	if prebuilt != "" {
		b.path = prebuilt
	} else if err := compile(src, b); err != nil {
		return b, err
	}

	info, err := buildinfo.ReadFile(b.path)
	if err != nil {
		return b, err
	}
	b.info = info
	if err := src.check(info.Main.Version); err != nil {
		return b, err
	}

	text, err := licences(src, b)
	if err != nil {
		return b, err
	}
	return b, os.WriteFile(b.notices, text, 0o644)
}

// taggedPattern is the version of a commit with a tag.
var taggedPattern = regexp.MustCompile(`^v\d+\.\d+\.\d+$`)

// check compares the version that the build took from git with the one in the program.
func (s source) check(built string) error {
	if taggedPattern.MatchString(built) && built != "v"+s.version {
		return fmt.Errorf("the commit has the tag %s, but internal/base/version says %s: correct one of them", built, s.version)
	}
	return nil
}

// withStderr adds what a program wrote to stderr.
func withStderr(err error) error {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(string(exit.Stderr)))
	}
	return err
}

// name is the name of a file of the release: conclave_VERSION_REST.
func (s source) name(rest string) string { return "conclave_" + s.version + "_" + rest }
