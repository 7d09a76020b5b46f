package term

import (
	"os"
	"os/signal"

	"golang.org/x/sys/unix"
)

// disableEcho turns off a terminal's echo until restore is called or a signal terminates the
// process; otherwise the shell would be left without echo. It fails if f is not a terminal.
func disableEcho(f *os.File) (restore func(), err error) {
	fd := int(f.Fd())
	before, err := unix.IoctlGetTermios(fd, getTermios)
	if err != nil {
		return nil, err
	}

	silent := *before
	silent.Lflag &^= unix.ECHO
	silent.Lflag |= unix.ICANON | unix.ISIG

	show := func() { _ = unix.IoctlSetTermios(fd, setTermios, before) }
	release := onSignal(show)
	if err := unix.IoctlSetTermios(fd, setTermios, &silent); err != nil {
		release()
		return nil, err
	}

	return func() {
		show()
		release()
	}, nil
}

// onSignal calls do before a signal terminates the process, until release is called.
func onSignal(do func()) (release func()) {
	signals := make(chan os.Signal, 1)
	for _, s := range []os.Signal{unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT} {
		if !signal.Ignored(s) { // as SIGHUP is under nohup
			signal.Notify(signals, s)
		}
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		s, caught := <-signals
		if !caught {
			return
		}
		do()
		signal.Reset(s)
		_ = unix.Kill(os.Getpid(), s.(unix.Signal)) // now with the default action
	}()

	return func() {
		signal.Stop(signals) // none comes after it returns
		close(signals)
		<-done
	}
}
