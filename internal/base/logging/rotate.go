package logging

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// DefaultRotation is etcd's default of --log-rotation-config-json.
const DefaultRotation = `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`

// Bounds of a Rotation.
const (
	defaultMaxSize = 100
	maxSizeLimit   = 1 << 20 // a TiB
)

// Rotation says when a log file is rotated, and how long old files are kept. Its JSON has
// etcd's field names.
type Rotation struct {
	// MaxSize is in MiB; 0 means 100. A file is renamed before it would exceed it.
	MaxSize int `json:"maxsize"`
	// MaxAge in days and MaxBackups bound the old files kept; 0 means no bound.
	MaxAge     int `json:"maxage"`
	MaxBackups int `json:"maxbackups"`
	// LocalTime names old files by the local time instead of UTC.
	LocalTime bool `json:"localtime"`
	// Compress enables gzip compression of old files.
	Compress bool `json:"compress"`
}

// ParseRotation reads --log-rotation-config-json for the outputs of --log-outputs.
// Exactly one of them must be a file.
func ParseRotation(text string, outputs []string) (*Rotation, error) {
	files := 0
	for _, name := range outputs {
		if isFile(name) {
			files++
		}
	}
	if files != 1 {
		return nil, fmt.Errorf("--enable-log-rotation: --log-outputs %q lists %d files; specify exactly one, as in --log-outputs=/var/log/conclave.log", strings.Join(outputs, ","), files)
	}
	return ParseRotationOf("--log-rotation-config-json", text)
}

// ParseRotationOf reads the value of another flag with the same format.
func ParseRotationOf(flag, text string) (*Rotation, error) {
	r := &Rotation{}
	decoder := json.NewDecoder(bytes.NewReader([]byte(text)))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(r)
	if err == nil && decoder.Decode(&struct{}{}) != io.EOF {
		err = errors.New("unexpected data after the object")
	}

	switch {
	case err != nil:
		return nil, fmt.Errorf("%s %s: %w; expected a JSON object such as %s", flag, text, err, DefaultRotation)
	case r.MaxSize < 0 || r.MaxSize > maxSizeLimit || r.MaxAge < 0 || r.MaxBackups < 0:
		return nil, fmt.Errorf("%s %s: numbers must not be negative, and maxsize must be at most %d (MiB)", flag, text, maxSizeLimit)
	case r.MaxSize == 0:
		r.MaxSize = defaultMaxSize
	}
	return r, nil
}

// isFile reports whether a name in --log-outputs is that of a file.
func isFile(name string) bool {
	switch name {
	case "default", "stderr", "stdout", "systemd/journal", "":
		return false
	}
	return true
}

// openLog opens a log file for appending. A named pipe is opened read-write, so that the open does not block until
// there is a reader, and readers can reconnect.
func openLog(name string) (*os.File, error) {
	access := os.O_WRONLY
	if info, err := os.Stat(name); err == nil && info.Mode()&fs.ModeNamedPipe != 0 {
		access = os.O_RDWR
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|access, 0o600)
	if err != nil {
		return nil, fmt.Errorf("--log-outputs %q: open the log file: %w", name, durable.Explain(err, filepath.Dir(name)))
	}
	return f, nil
}
