package transfer

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/lazy"
)

const (
	// Stream is the path that means standard input or output.
	Stream    = "-"
	directory = "dir"
)

// formats has the formats of single files.
var formats = map[string]struct {
	decode func(s *Set, in io.Reader) error
	encode func(s *Set, out *bufio.Writer) error // Flush reports the errors of out
}{
	"json": {(*Set).decodeJSON, (*Set).encodeJSON},
	"yaml": {(*Set).decodeYAML, (*Set).encodeYAML},
	"env":  {(*Set).decodeEnv, (*Set).encodeEnv},
}

// A Location is a directory, a file or a stream, with its format.
type Location struct{ Path, Format string }

// Locate returns the location at a path. If format is empty, the path determines it.
func Locate(path, format string) (Location, error) {
	l := Location{path, cmp.Or(format, formatOf(path))}
	_, isFile := formats[l.Format]
	isDir := l.Format == directory && path != Stream
	if !isFile && !isDir {
		return l, fmt.Errorf("invalid --format %q: use json, yaml or env, or dir with a directory", format)
	}
	return l, nil
}

func formatOf(path string) string {
	info, err := os.Stat(path)
	switch ext := strings.ToLower(filepath.Ext(path)); {
	case path == Stream:
		return "json"
	case err == nil && info.IsDir():
		return directory
	case ext == ".json", ext == ".yaml", ext == ".env":
		return ext[1:]
	case ext == ".yml":
		return "yaml"
	case strings.HasPrefix(filepath.Base(path), ".env."):
		return "env"
	}
	return directory
}

var otherFormat = lazy.Regexp(`(?i)\.(tar|tgz|gz|bz2|xz|zst|zip|7z|db|txt|csv|xml|toml|ini|properties|jsonl)$`)

// IsMisnamed reports whether the location is a directory whose name suggests a file, such as backup.tar.gz.
func (l Location) IsMisnamed() bool {
	return l.Format == directory && otherFormat().MatchString(l.Path)
}

// Read reads all keys, or fails. It refuses a source without keys.
func (l Location) Read(stdin io.Reader, opts Options) (s *Set, err error) {
	s = newSet(opts)
	if l.Format == directory {
		err = s.readDir(l.Path)
	} else {
		err = s.readFile(l, stdin)
	}
	return s, cmp.Or(err, s.checkNotEmpty())
}

func (s *Set) readFile(l Location, in io.Reader) error {
	if l.Path != Stream {
		file, err := os.Open(l.Path)
		if err != nil {
			return err
		}
		defer file.Close()
		in = file
	}

	return formats[l.Format].decode(s, &limitedReader{in: in})
}

// Write writes all keys, or none. Its files are private, and it replaces none.
func (l Location) Write(s *Set, stdout io.Writer) error {
	if l.Format == directory {
		return s.writeDir(l.Path)
	}

	encode := func(w io.Writer) error {
		out := bufio.NewWriter(w)
		if err := formats[l.Format].encode(s, out); err != nil {
			return err
		}
		return out.Flush()
	}
	if err := encode(&sizeCheck{}); err != nil { // a trial, because a stream cannot be taken back
		return err
	}

	if l.Path == Stream {
		return encode(stdout)
	}

	err := durable.CreateFileFunc(l.Path, encode, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return errors.New("the file already exists; remove it, or choose another name")
	}
	return err
}
