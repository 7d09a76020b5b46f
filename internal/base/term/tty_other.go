//go:build !linux

package term

import (
	"io"
	"os"
	"syscall"
)

// Width returns 0: the width is unknown on this system.
func Width(io.Writer) int { return 0 }

// terminal does nothing: job control is supported only on Linux.
type terminal struct{}

func openTerminal() *terminal { return nil }

func (t *terminal) handOver(*syscall.SysProcAttr) {}

func (t *terminal) notifyChild() (<-chan os.Signal, func()) { return nil, func() {} }

func (t *terminal) suspendWith(int) {}

func (t *terminal) reclaim() {}
