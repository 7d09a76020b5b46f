package transfer

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Ignored returns the files of a directory that an import reads, although Git ignores them. They often contain secrets.
func (l Location) Ignored(ctx context.Context) (files []string, err error) {
	if l.Format != directory {
		return nil, nil
	}
	if inside, err := inWorkTree(l.Path); !inside {
		return nil, err
	}
	// With core.fsmonitor, a repository could make Git run a program.
	git := exec.CommandContext(ctx, "git", "-c", "core.fsmonitor=false", "ls-files", "-z", "--others", "--ignored", "--exclude-standard")
	git.Dir = l.Path
	out, err := git.Output()
	if err != nil {
		return nil, fmt.Errorf("git ls-files: %w", err)
	}
	for file := range strings.SplitSeq(string(out), "\x00") {
		if file != "" && !slices.Contains(gitFiles, filepath.Base(file)) {
			files = append(files, file)
		}
	}
	return files, nil
}

// inWorkTree does not run Git, which only the users of a repository need to have.
func inWorkTree(dir string) (bool, error) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return false, err
	}
	for child := ""; dir != child; child, dir = dir, filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, ".git")); err == nil {
			return true, nil
		}
	}
	return false, nil
}
