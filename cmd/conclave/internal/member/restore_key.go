package member

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/base/durable"
)

// maxKeyBytes bounds a key file, which has a few lines for each key.
const maxKeyBytes = 1 << 20

// A backupKey is the private key of encrypted backups. The zero value stands for no key.
type backupKey struct {
	content []byte
	// path is a file that has content, and can be read repeatedly. It is the operator's own if onDisk is set.
	path              string
	onDisk, fromStdin bool
	memory            *os.File // the file at path, unless onDisk is set
}

// readBackupKey reads the key from a file, a pipe or, for "-", standard input. It writes nothing to a disk.
func readBackupKey(c *cli.Context, name string) (key backupKey, err error) {
	if name == "" {
		return key, nil
	}
	if strings.Contains(strings.ToUpper(name), "AGE-SECRET-KEY-") { // an error about the file would show it
		return key, exit.Failf(exit.BadArgs, "--decrypt-key-file takes the path of the key file, and not the private key itself")
	}

	key.fromStdin = name == "-"
	if key.fromStdin {
		key.content, err = readKeyContent(c.App.Reader)
	} else {
		key.content, key.onDisk, err = readKeyFile(name)
	}
	if err != nil {
		return key, fmt.Errorf("--decrypt-key-file: %w", err)
	}

	if key.onDisk {
		key.path = name
		return key, nil
	}
	if key.memory, err = durable.MemoryFile("backup-key", key.content); err != nil {
		return key, fmt.Errorf("--decrypt-key-file: %w", err)
	}
	key.path = fmt.Sprintf("/dev/fd/%d", key.memory.Fd())
	return key, nil
}

func readKeyFile(name string) (content []byte, regular bool, err error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, false, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, false, err
	}
	content, err = readKeyContent(f)
	return content, info.Mode().IsRegular(), err
}

func readKeyContent(r io.Reader) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, maxKeyBytes+1))
	switch {
	case err != nil:
		return nil, err
	case len(content) == 0:
		return nil, errors.New("the key is empty")
	case len(content) > maxKeyBytes:
		return nil, errors.New("this is not a key file: it is larger than 1 MiB")
	}
	return content, nil
}

func (k backupKey) close() {
	if k.memory != nil {
		_ = k.memory.Close() // it is in memory
	}
}
