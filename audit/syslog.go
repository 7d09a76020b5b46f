package audit

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"syscall"
	"time"
)

// syslogSockets are where systems have the socket of their log.
var syslogSockets = []string{"/dev/log", "/var/run/syslog", "/var/run/log"}

const (
	// syslogPriority is of facility authpriv (10), severity informational (6).
	syslogPriority = 10<<3 | 6
	// syslogTimeout bounds how long one line may wait for the log's reader.
	syslogTimeout = time.Second
)

// syslogger sends each line to the socket of the system's log, in the form of syslog(3):
// priority, local time, tag and text, without the host. Readers of that socket do not know the
// form of RFC 5424. If the log was restarted, syslogger connects again.
type syslogger struct {
	paths    []string
	conn     net.Conn // nil: none
	priority string   // the priority, which precedes the time
	tag      string   // the tag, which follows the time
	frame    []byte   // reused for each message
}

func dialSyslog() (*syslogger, error) {
	s := &syslogger{
		paths: syslogSockets, priority: "<" + strconv.Itoa(syslogPriority) + ">",
		tag: " conclave[" + strconv.Itoa(os.Getpid()) + "]: ",
	}
	return s, s.dial()
}

func (s *syslogger) dial() error {
	var errs []error
	for _, path := range s.paths {
		conn, err := net.Dial("unixgram", path)
		if err == nil {
			s.conn = conn
			return nil
		}
		errs = append(errs, err)
	}
	return fmt.Errorf("cannot connect to the system log: %w", errors.Join(errs...))
}

// Write sends lines one by one. It skips a line that is too long for the log, and returns an
// error about it.
func (s *syslogger) Write(lines []byte) (n int, err error) {
	var tooLongErr error
	for n < len(lines) {
		size := bytes.IndexByte(lines[n:], '\n') + 1
		if size == 1 { // a lone newline terminates a partially written line, which syslog does not need
			n++
			continue
		}
		err := s.send(lines[n : n+size-1])
		switch {
		case errors.Is(err, syscall.EMSGSIZE):
			tooLongErr = fmt.Errorf("a line of %d bytes is too long for the system log", size)
		case err != nil:
			return n, err
		}
		n += size
	}
	return n, tooLongErr
}

func (s *syslogger) send(line []byte) error {
	if s.conn == nil {
		if err := s.dial(); err != nil {
			return err
		}
	}

	s.frame = append(s.frame[:0], s.priority...)
	s.frame = time.Now().AppendFormat(s.frame, time.Stamp)
	s.frame = append(append(s.frame, s.tag...), line...)

	if err := s.conn.SetWriteDeadline(time.Now().Add(syslogTimeout)); err != nil {
		return err
	}
	_, err := s.conn.Write(s.frame)
	if err != nil && !errors.Is(err, syscall.EMSGSIZE) {
		_ = s.conn.Close() // the next line dials again
		s.conn = nil
	}
	return err
}

func (s *syslogger) Rotated() bool { return false }
func (s *syslogger) Sync() error   { return nil }

func (s *syslogger) Close() error {
	if s.conn == nil {
		return nil
	}
	return s.conn.Close()
}
