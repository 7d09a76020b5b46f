package transfer

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/internal/client/revert"
)

const (
	// Stream is the path that means standard input or output.
	Stream    = "-"
	directory = "dir"
	maxSize   = 256 << 20 // bytes of a file, and of the names and values of a Set
)

var (
	errTooLarge = fmt.Errorf("the data exceeds %d MiB; transfer it in parts, by narrower prefixes", maxSize>>20)
	errEmpty    = errors.New("it contains no keys")
)

// A Set has values by name. A name is a key without its prefix.
type Set struct {
	Values map[string]string
	Leased int // keys that had a lease in the cluster
	size   int
}

func (s *Set) add(name, value string) error {
	if _, ok := s.Values[name]; ok {
		return fmt.Errorf("duplicate key %q", name)
	}
	if s.size += len(name) + len(value); s.size > maxSize {
		return errTooLarge
	}
	s.Values[name] = value
	return nil
}

func (s *Set) names() []string { return slices.Sorted(maps.Keys(s.Values)) }

// Collect reads a scan of the keys with a prefix. It refuses an empty one.
func Collect(prefix string, scan revert.Scan) (*Set, error) {
	s := &Set{Values: map[string]string{}}
	kv, err := scan()
	for ; kv != nil; kv, err = scan() {
		if err := s.add(string(kv.Key[len(prefix):]), string(kv.Value)); err != nil {
			return nil, err
		}
		if kv.Lease != 0 {
			s.Leased++
		}
	}
	if err == nil && len(s.Values) == 0 {
		err = errEmpty
	}
	return s, err
}

// Scan is the inverse of Collect.
func (s *Set) Scan(prefix string) revert.Scan {
	names := s.names()
	return func() (kv *mvccpb.KeyValue, _ error) {
		if len(names) > 0 {
			kv, names = &mvccpb.KeyValue{Key: []byte(prefix + names[0]), Value: []byte(s.Values[names[0]])}, names[1:]
		}
		return kv, nil
	}
}

// formats has the formats of single files.
var formats = map[string]struct {
	decode func(s *Set, text string) error
	encode func(s *Set, out *bytes.Buffer) error
	kinds  []textfile.Kind
}{
	"json": {(*Set).decodeJSON, (*Set).encodeJSON, nil},
	"yaml": {(*Set).decodeYAML, (*Set).encodeYAML, nil},
	"env":  {(*Set).decodeEnv, (*Set).encodeEnv, []textfile.Kind{textfile.Settings}},
}

// A Location is a directory, a file or a stream, with its format.
type Location struct{ Path, Format string }

// Locate returns the location at a path. If format is empty, the path determines it.
func Locate(path, format string) (Location, error) {
	l := Location{path, cmp.Or(format, formatOf(path))}
	if _, isFile := formats[l.Format]; !isFile && (l.Format != directory || path == Stream) {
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

// Read reads all keys, or fails. It refuses a source without keys.
func (l Location) Read(stdin io.Reader) (s *Set, err error) {
	s = &Set{Values: map[string]string{}}
	if l.Format == directory {
		err = s.readDir(l.Path)
	} else {
		err = s.readFile(l, stdin)
	}
	if err == nil && len(s.Values) == 0 {
		err = errEmpty
	}
	return s, err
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
	data, err := io.ReadAll(io.LimitReader(in, maxSize+1))
	if err != nil {
		return err
	} else if len(data) > maxSize {
		return errTooLarge
	}
	if err = textfile.CheckEncoding(data); err == nil {
		err = formats[l.Format].decode(s, textfile.Text(data))
	}
	if err != nil {
		return textfile.Naming(err, data[:min(len(data), textfile.HeadSize)], formats[l.Format].kinds...)
	}
	return nil
}

// Write writes all keys, or none. Its files are private, and it replaces none.
func (l Location) Write(s *Set, stdout io.Writer) error {
	if l.Format == directory {
		return s.writeDir(l.Path)
	}
	var out bytes.Buffer
	err := formats[l.Format].encode(s, &out)
	switch {
	case err != nil:
	case out.Len() > maxSize:
		err = errTooLarge
	case l.Path == Stream:
		_, err = out.WriteTo(stdout)
	default:
		if err = durable.CreateFile(l.Path, out.Bytes(), 0o600); errors.Is(err, fs.ErrExist) {
			err = errors.New("the file already exists; remove it, or choose another name")
		}
	}
	return err
}
