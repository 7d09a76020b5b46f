package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/term"
)

const (
	// escapePrefix begins a file name whose rest is percent-encoded. No URL-encoded name begins with it.
	escapePrefix = "%%"
	// stagingDir is the subdirectory that exists while an export runs. No key has this file name.
	stagingDir = escapePrefix + "%incomplete-export"
)

// gitFiles are not keys. An import skips them, and an export escapes keys with their names.
var gitFiles = []string{".git", ".gitattributes", ".gitignore", ".gitkeep", ".gitmodules"}

// fileName returns the name for one segment of a key. taken means that a directory has the same segment.
func fileName(segment string, taken bool) string {
	if taken {
		return escapePrefix + url.PathEscape(segment) + "%"
	}
	reserved := segment == "" || segment == "." || slices.Contains(gitFiles, strings.ToLower(segment)) || strings.HasPrefix(segment, "..")
	if reserved || strings.HasPrefix(segment, escapePrefix) || !term.IsPrintable(segment) {
		return escapePrefix + url.PathEscape(segment)
	}
	return segment
}

func (s *Set) writeDir(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if err = os.MkdirAll(dir, 0o700); err == nil {
			defer os.Remove(dir) // succeeds only if nothing was exported
		}
	}
	if i := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return e.Name() != ".git" }); i >= 0 {
		return fmt.Errorf("the directory is not empty (it contains %q); choose a new one, so that no old files are mixed with the keys", entries[i].Name())
	}

	stage := filepath.Join(dir, stagingDir)
	if err == nil {
		err = os.Mkdir(stage, 0o700)
	}
	if err != nil {
		return errors.Unwrap(err)
	}

	names := s.names()
	created := map[string]bool{}
	for _, name := range names {
		i, _ := slices.BinarySearch(names, name+"/")
		isParent := i < len(names) && strings.HasPrefix(names[i], name+"/")
		if err := createFile(stage, name, s.Values[name], isParent, created); err != nil {
			return errors.Join(fmt.Errorf("cannot create a file for key %q: %w; if its name is the cause, export to JSON", name, errors.Unwrap(err)), os.RemoveAll(stage))
		}
	}

	entries, err = os.ReadDir(stage)
	for _, e := range entries {
		if err := os.Rename(filepath.Join(stage, e.Name()), filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return errors.Join(err, os.Remove(stage))
}

// createFile creates each file and directory exclusively, so that it fails if the file system treats two
// different names as equal, as a case-insensitive one does.
func createFile(dir, name, value string, isParent bool, created map[string]bool) error {
	segments := strings.Split(name, "/")
	for _, segment := range segments[:len(segments)-1] {
		if dir = filepath.Join(dir, fileName(segment, false)); !created[dir] {
			if err := os.Mkdir(dir, 0o700); err != nil {
				return err
			}
			created[dir] = true
		}
	}

	file, err := os.OpenFile(filepath.Join(dir, fileName(segments[len(segments)-1], isParent)), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.WriteString(value)
	return cmp.Or(err, file.Close())
}

func (s *Set) readDir(dir string) error {
	if info, err := os.Stat(dir); err != nil {
		return errors.Unwrap(err)
	} else if !info.IsDir() {
		return errors.New("its format is unknown; set --format to json, yaml or env, or store it as one value with conclave put")
	}
	root, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	return s.walk(root, root, "", false)
}

// walk adds the files below dir. It follows a link to a directory only if it has not come through one, which ends loops.
func (s *Set) walk(root, dir, parent string, linked bool) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}

	// In a Kubernetes volume, the visible names are links into ..data, which links to ..TIMESTAMP.
	volume := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == "..data" && e.Type() == fs.ModeSymlink })
	for _, e := range entries {
		name := e.Name()
		path := filepath.Join(dir, e.Name())
		isLink := e.Type() == fs.ModeSymlink
		volumeMetadata := volume && strings.HasPrefix(name, "..")
		if slices.Contains(gitFiles, name) || volumeMetadata {
			continue
		}

		if encoded, ok := strings.CutPrefix(name, escapePrefix); ok {
			if name, err = url.PathUnescape(strings.TrimSuffix(encoded, "%")); err != nil {
				return fmt.Errorf("%q is left from an interrupted export, or is not percent-encoded after %s", path, escapePrefix)
			}
		}

		switch info, err := os.Stat(path); {
		case err != nil:
			return err
		case isLink && !staysInside(root, path):
			return fmt.Errorf("%q is a link that is absolute, or leads out of the directory or into .git", path)
		case info.IsDir() && isLink && linked:
			return fmt.Errorf("%q is a link to a directory within a linked directory", path)
		case info.IsDir():
			if err := s.walk(root, path, parent+name+"/", linked || isLink); err != nil {
				return err
			}
			continue
		case !info.Mode().IsRegular():
			return fmt.Errorf("%q is a device, a pipe or a socket", path)
		case info.Size() > maxSize:
			return fmt.Errorf("%q: %w", path, errTooLarge)
		}

		value, err := os.ReadFile(path)
		if err = cmp.Or(err, s.add(parent+name, string(value))); err != nil {
			return err
		}
	}
	return nil
}

// staysInside reports whether a link leads to a part of root that an import reads. .git may contain credentials.
func staysInside(root, link string) bool {
	target, err := filepath.EvalSymlinks(link)
	if err == nil {
		target, err = filepath.Rel(root, target)
	}
	return err == nil && filepath.IsLocal(target) && !strings.Contains(strings.ToLower("/"+target+"/"), "/.git/")
}
