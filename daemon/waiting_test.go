package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	stdlog "log"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// A blocked startup logs what it is waiting for after five seconds, and then with backoff. The
// backoff is reset when the reason changes. Logging stops when startup is complete.
func TestWaiting_logBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		var out bytes.Buffer
		log := zerolog.New(&out).Hook(zerolog.HookFunc(func(e *zerolog.Event, _ zerolog.Level, _ string) {
			e.Int("at", int(time.Since(begun).Seconds()))
		}))

		w := newStartStatus()
		startupDone := make(chan struct{})
		loggerExited := make(chan struct{})
		w.setWaiting("a leader")
		go func() {
			defer close(loggerExited)
			w.logUntil(context.Background(), startupDone, log)
		}()

		time.Sleep(200 * time.Second)
		w.setMissing("http://m2:2380")
		time.Sleep(20 * time.Second)
		w.setWaiting("a leader") // the same reason does not reset the backoff
		time.Sleep(30 * time.Second)
		w.setWaiting("a certificate")
		time.Sleep(6 * time.Second)

		close(startupDone)
		<-loggerExited
		time.Sleep(time.Hour)

		type line struct {
			At                      int
			Level, Message, Missing string
		}
		var got []line
		for d := json.NewDecoder(&out); d.More(); {
			var l line
			if err := d.Decode(&l); err != nil {
				t.Fatal(err)
			}
			got = append(got, l)
		}

		leader := "not serving yet: waiting for a leader"
		certificate := "not serving yet: waiting for a certificate"
		want := []line{
			{5, "warn", leader, ""}, {15, "warn", leader, ""}, {35, "warn", leader, ""}, {75, "warn", leader, ""},
			{135, "warn", leader, ""}, {195, "warn", leader, ""}, {255, "warn", certificate, ""},
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

// logMatcher is a log writer that closes seen when a line contains want.
type logMatcher struct {
	want string
	seen chan struct{}
	once sync.Once
}

func (l *logMatcher) Write(line []byte) (int, error) {
	if strings.Contains(string(line), l.want) {
		l.once.Do(func() { close(l.seen) })
	}
	return len(line), nil
}

// A startup that is blocked for a long time logs the doctor's findings. Here a peer uses TLS,
// although --initial-cluster lists it with http.
func TestConsult_startThatWaits(t *testing.T) {
	peer := httptest.NewUnstartedServer(nil)
	peer.Config.ErrorLog = stdlog.New(io.Discard, "", 0)
	peer.StartTLS()
	defer peer.Close()
	url := strings.Replace(peer.URL, "https:", "http:", 1)

	cfg := NewConfig()
	cfg.Name = "m1"
	cfg.DataDir = t.TempDir() + "/m1"
	cfg.ListenPeerURLs = MustParseURLs("http://127.0.0.1:0")
	cfg.ListenClientURLs = MustParseURLs("http://127.0.0.1:0")
	cfg.AdvertisePeerURLs = MustParseURLs("http://127.0.0.1:1")
	cfg.AdvertiseClientURLs = MustParseURLs("http://127.0.0.1:3")
	cfg.InitialCluster = "m1=http://127.0.0.1:1,m2=" + url + ",m3=http://127.0.0.1:2"

	log := &logMatcher{want: "m2 (" + url + ") uses TLS: use https", seen: make(chan struct{})}
	d, err := New(cfg, zerolog.New(log))
	if err != nil {
		t.Fatal(err)
	}
	status := d.current.Load().status
	status.initialDelay = 10 * time.Millisecond
	status.maxDelay = 20 * time.Millisecond

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- d.Run(ctx) }()
	select {
	case <-log.seen:
	case <-time.After(time.Minute):
		t.Error("the log does not report that the peer uses TLS")
	}

	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestStartStatus_adviceComesFirst(t *testing.T) {
	w := newStartStatus()
	for advice, want := range map[string]string{"": "m2", "use the old flags": "use the old flags. Otherwise: m2"} {
		w.setAdvice(advice)
		w.setMissing("m2")
		if w.missing != want {
			t.Errorf("got %q, want %q", w.missing, want)
		}
	}
}
