package testproc

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// wallEpoch is the number of seconds from 1885 to 1970, which time.Now adds to the kernel's time.
const wallEpoch = 2682288000

// ShiftClock returns a copy of a Go binary whose wall clock is ahead by offset. It changes that constant in the
// machine code, so it also works for a release, and needs no compiler.
func ShiftClock(t testing.TB, program string, offset time.Duration) string {
	t.Helper()
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		testkit.SkipHost(t, "shifting the clock of a binary needs linux/amd64")
	}
	content, err := os.ReadFile(program)
	testkit.Must(t, err)

	code := functionCode(t, content, "time.Now")
	at := bytes.Index(code, binary.LittleEndian.AppendUint32(nil, wallEpoch))
	if at < 0 {
		t.Fatalf("time.Now of %s does not contain its epoch", program)
	}
	binary.LittleEndian.PutUint32(code[at:], uint32(wallEpoch+offset/time.Second))

	// A child that another test forks meanwhile would keep the file open, and so from running (go.dev/issue/22315).
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	path := filepath.Join(t.TempDir(), filepath.Base(program))
	testkit.Must(t, os.WriteFile(path, content, 0o755))
	return path
}

// functionCode returns the part of an executable that holds a function.
func functionCode(t testing.TB, executable []byte, name string) []byte {
	t.Helper()
	file, err := elf.NewFile(bytes.NewReader(executable))
	testkit.Must(t, err)
	symbols, err := file.Symbols()
	testkit.Must(t, err)

	i := slices.IndexFunc(symbols, func(s elf.Symbol) bool { return s.Name == name })
	if i < 0 {
		t.Fatalf("the binary has no symbol %s", name)
	}
	section := file.Sections[symbols[i].Section]
	start := section.Offset + symbols[i].Value - section.Addr
	return executable[start : start+symbols[i].Size]
}
