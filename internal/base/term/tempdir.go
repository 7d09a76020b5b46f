package term

import (
	"os"
	"os/signal"
	"syscall"
)

// TempDir creates a private directory for decrypted data. It is removed by remove, or if a signal
// terminates the process. Until then, a write to a closed pipe fails instead of terminating it.
func TempDir() (dir string, remove func(), err error) {
	if dir, err = os.MkdirTemp("", "conclave-snapshot-"); err != nil {
		return "", nil, err
	}
	removeAll := func() { _ = os.RemoveAll(dir) } // a failure must not replace the command's result
	release := onSignal(removeAll)
	closedPipe := make(chan os.Signal, 1)
	signal.Notify(closedPipe, syscall.SIGPIPE)
	return dir, func() {
		removeAll()
		signal.Stop(closedPipe)
		release()
	}, nil
}
