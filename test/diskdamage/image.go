package diskdamage

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Content is a file. The bytes after Data are zeros: logs are preallocated.
type Content struct {
	Data []byte
	Size int64
}

// Image is a copy of a directory, by the paths of its files.
type Image map[string]Content

// ReadImage copies a directory into memory.
func ReadImage(dir string) (Image, error) {
	img := Image{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			var c Content
			if c, err = readContent(filepath.Join(dir, name)); err == nil {
				img[name] = c
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // a running member has renamed it
			return nil
		}
		return err
	})
	return img, err
}

func readContent(path string) (c Content, err error) {
	f, err := os.Open(path)
	if err != nil {
		return c, err
	}
	defer f.Close()

	chunk := make([]byte, 128<<10)
	zeros := make([]byte, 128<<10)
	for {
		n, err := io.ReadFull(f, chunk)
		if bytes.Equal(chunk[:n], zeros[:n]) && (n == 0 || len(c.Data) > 0) {
			break
		}
		c.Data = append(c.Data, chunk[:n]...)
		if err != nil {
			break
		}
	}

	if strings.HasSuffix(path, ".wal") {
		c.Data = bytes.TrimRight(c.Data, "\x00")
	}
	c.Size, err = f.Seek(0, io.SeekEnd)
	return c, err
}

// Write replaces the directory dir by the image.
func (img Image) Write(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	for name, c := range img {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, c.Data, 0o600), os.Truncate(path, c.Size)); err != nil {
			return err
		}
	}
	return nil
}
