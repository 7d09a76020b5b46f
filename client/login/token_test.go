package login

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
)

// Some programs connect a child's standard input to a socket, which cannot be opened as /dev/stdin.
func TestSource_stdinIsSocket(t *testing.T) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}

	usual := os.Stdin
	parent := os.NewFile(uintptr(pair[0]), "parent")
	os.Stdin = os.NewFile(uintptr(pair[1]), "child")
	t.Cleanup(func() {
		_ = os.Stdin.Close()
		os.Stdin = usual
	})

	_, err = parent.WriteString("token")
	if err := errors.Join(err, parent.Close()); err != nil {
		t.Fatal(err)
	}

	var got strings.Builder
	if err := (Source{File: "-"}).read(t.Context(), &got); err != nil || got.String() != "token" {
		t.Errorf("got %q, %v", got.String(), err)
	}
}
