package commands

import (
	"os"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"github.com/rs/zerolog"
)

// notifyTimeout bounds a notification. SdNotify itself blocks while the socket's queue is full,
// which must not prevent a shutdown.
const notifyTimeout = time.Second

// notifySem allows one notification at a time, so that blocked ones do not accumulate.
var notifySem = make(chan struct{}, 1)

// NotifySystemd sends a state to systemd, for units of Type=notify. Elsewhere it does nothing.
func NotifySystemd(state string) error {
	timeout := time.After(notifyTimeout)
	result := make(chan error, 1)
	select {
	case notifySem <- struct{}{}:
	case <-timeout:
		return os.ErrDeadlineExceeded
	}

	go func() {
		_, err := systemd.SdNotify(false, state)
		<-notifySem
		result <- err
	}()
	select {
	case err := <-result:
		return err
	case <-timeout:
		return os.ErrDeadlineExceeded
	}
}

func notifyReady(log zerolog.Logger) {
	if err := NotifySystemd(systemd.SdNotifyReady); err != nil {
		log.Warn().Err(err).Msg("failed to notify systemd that this proxy is ready")
	}
}
