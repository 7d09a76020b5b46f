package term

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// keyPoll is how long a wait for a key lasts before it checks whether it is still needed.
const keyPoll = 100 * time.Millisecond

// UntilQuit returns a context that is canceled when the user presses q. Until restore is called or
// a signal terminates the process, the terminal neither echoes keys nor waits for Enter. If in is
// not a terminal, or the process runs in its background, no key is read.
func UntilQuit(ctx context.Context, in io.Reader) (_ context.Context, restore func()) {
	ctx, cancel := context.WithCancel(ctx)
	f, ok := in.(*os.File)
	if !ok {
		return ctx, cancel
	}
	fd := int(f.Fd())
	original, err := unix.IoctlGetTermios(fd, getTermios)
	if err != nil || inBackground(fd) {
		return ctx, cancel
	}

	keyMode := *original
	keyMode.Lflag &^= unix.ECHO | unix.ICANON
	keyMode.Cc[unix.VMIN], keyMode.Cc[unix.VTIME] = 1, 0 // a read returns after one byte, with no timeout
	setMode := func(mode *unix.Termios) {
		if !inBackground(fd) {
			_ = unix.IoctlSetTermios(fd, setTermios, mode) // the terminal may be gone
		}
	}

	release := onSignal(func() { setMode(original) })
	resumed := make(chan os.Signal, 1)
	signal.Notify(resumed, unix.SIGCONT)
	setMode(&keyMode)

	var reader sync.WaitGroup
	reader.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-resumed: // the shell has reset the terminal
				setMode(&keyMode)
			default:
			}
			key, err := readKey(fd)
			if err != nil {
				return
			}
			if key == 'q' || key == 'Q' {
				cancel()
			}
		}
	})

	return ctx, func() {
		cancel()
		reader.Wait()
		signal.Stop(resumed)
		setMode(original)
		release()
	}
}

// inBackground reports whether fd is the controlling terminal, and another job has its foreground.
func inBackground(fd int) bool {
	group, err := unix.IoctlGetInt(fd, unix.TIOCGPGRP)
	return err == nil && group != unix.Getpgrp()
}

// readKey returns the next byte of input, or 0 if none arrives within keyPoll.
func readKey(fd int) (byte, error) {
	var readable unix.FdSet
	readable.Set(fd)
	timeout := unix.NsecToTimeval(keyPoll.Nanoseconds())
	n, err := unix.Select(fd+1, &readable, nil, nil, &timeout)
	var key [1]byte
	if err == nil && n > 0 {
		if n, err = unix.Read(fd, key[:]); err == nil && n == 0 {
			err = io.EOF
		}
	}
	if errors.Is(err, unix.EINTR) {
		err = nil
	}
	return key[0], err
}
