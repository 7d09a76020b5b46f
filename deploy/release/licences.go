package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
)

// noticesName is the file with the licences of the binary's dependencies, which must be distributed with it.
const noticesName = "THIRD-PARTY-LICENSES"

var licencePattern = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)([.-].*)?$`)

// licences returns the licences of Go and of all modules in a binary.
func licences(src source, b binary) ([]byte, error) {
	var out bytes.Buffer
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return nil, withStderr(err)
	}
	if err := addLicences(&out, "Go "+b.info.GoVersion, string(bytes.TrimSpace(goroot))); err != nil {
		return nil, err
	}
	if len(b.info.Deps) == 0 {
		return out.Bytes(), nil
	}

	args := []string{"mod", "download", "-json"}
	for _, m := range b.info.Deps {
		args = append(args, m.Path+"@"+m.Version)
	}
	cmd := exec.Command("go", args...)
	cmd.Dir = src.root
	list, err := cmd.Output()
	if err != nil {
		return nil, withStderr(err)
	}

	for dec := json.NewDecoder(bytes.NewReader(list)); dec.More(); {
		var m struct{ Path, Version, Dir string }
		if err := dec.Decode(&m); err != nil {
			return nil, err
		}
		if err := addLicences(&out, m.Path+" "+m.Version, m.Dir); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}

// addLicences appends the licence and notice files in a module's directory to out. It fails if there are none.
func addLicences(out *bytes.Buffer, title, dir string) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}

	found := false
	for _, f := range files {
		if f.IsDir() || !licencePattern.MatchString(f.Name()) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			return err
		}
		found = true
		fmt.Fprintf(out, "==== %s: %s\n\n%s\n", title, f.Name(), text)
	}

	if !found {
		return fmt.Errorf("%s has no licence in %s", title, dir)
	}
	return nil
}
