package transfer

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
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

	root, err := filepath.Abs(l.Path)
	if err == nil {
		root, err = filepath.EvalSymlinks(root)
	}
	if err != nil {
		return nil, err
	}

	dirs, err := nestedWorkTrees(root)
	if inWorkTree(root) {
		dirs = append(dirs, ".")
	}
	for _, dir := range dirs {
		found, gitErr := ignoredIn(ctx, root, dir)
		files = append(files, found...)
		err = cmp.Or(err, gitErr)
	}

	slices.Sort(files)
	return slices.Compact(files), err
}

// ignoredIn returns the ignored files in a directory of root, as paths from root.
func ignoredIn(ctx context.Context, root, dir string) (files []string, err error) {
	// With core.fsmonitor, a repository could make Git run a program.
	git := exec.CommandContext(ctx, "git", "-c", "core.fsmonitor=false", "ls-files", "-z", "--others", "--ignored", "--exclude-standard")
	git.Dir = filepath.Join(root, dir)
	git.Env = slices.DeleteFunc(git.Environ(), selectsRepository)
	out, err := git.Output()
	if err != nil {
		return nil, fmt.Errorf("git ls-files: %w", err)
	}
	for file := range strings.SplitSeq(string(out), "\x00") {
		if file != "" && !slices.Contains(gitFiles, filepath.Base(file)) {
			files = append(files, filepath.Join(dir, file))
		}
	}
	return files, nil
}

// selectsRepository reports whether a variable would keep Git from finding the repository of its working
// directory. Git sets these for its hooks.
func selectsRepository(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	return name == "GIT_DIR" || name == "GIT_WORK_TREE" || name == "GIT_INDEX_FILE"
}

// nestedWorkTrees returns the submodules and other repositories below root, which git ls-files does not enter.
func nestedWorkTrees(root string) (dirs []string, err error) {
	err = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() != ".git" {
			return err
		}
		if dir, below := strings.CutPrefix(filepath.Dir(path), root+string(filepath.Separator)); below {
			dirs = append(dirs, dir)
		}
		if e.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
	return dirs, err
}

// inWorkTree reports whether dir or one of its parents contains .git. It does not run Git, which may not be installed.
func inWorkTree(dir string) bool {
	for child := ""; dir != child; child, dir = dir, filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, ".git")); err == nil {
			return true
		}
	}
	return false
}
