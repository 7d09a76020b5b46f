package deploy

import (
	"errors"
	"os"
	"sync"
	"syscall"

	"github.com/conclave-kv/conclave/test/testproc"
)

// buildBinary returns the path of a static conclave binary, which runs in an empty root directory.
var buildBinary = sync.OnceValues(func() (string, error) { return testproc.Build("cmd/conclave", []string{"CGO_ENABLED=0"}) })

// linkOrCopy is os.Link for a program, and copies it if the paths are on different file systems.
func linkOrCopy(from, to string) error {
	if err := os.Link(from, to); !errors.Is(err, syscall.EXDEV) {
		return err
	}
	program, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, program, 0o755)
}
