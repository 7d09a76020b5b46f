package trouble

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
)

func wantRecent(t *testing.T, r *Recorder, want string) {
	t.Helper()
	var got strings.Builder
	for _, e := range r.Recent() {
		fmt.Fprintf(&got, "%s %d, %vs ago:", e.Code, e.Count, e.LastSeconds)
		for _, c := range e.Clients {
			fmt.Fprintf(&got, " %s@%s=%d", c.User, c.Address, c.Count)
		}
		got.WriteString(";")
	}

	if got.String() != want {
		t.Errorf("got %q, want %q", got.String(), want)
	}
}

func TestRecorder_reportsTheLastTenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Recorder
		r.Add("memory", "bob", "192.0.2.1")
		r.Add("streams", "", "192.0.2.2")

		time.Sleep(9 * time.Minute)
		r.Add("memory", "alice", "192.0.2.1")
		r.Add("memory", "bob", "192.0.2.3")
		wantRecent(t, &r, "memory 3, 0s ago: bob@192.0.2.1=2 alice@192.0.2.1=1;streams 1, 540s ago: @192.0.2.2=1;")

		time.Sleep(time.Minute)
		wantRecent(t, &r, "memory 2, 60s ago: alice@192.0.2.1=1 bob@192.0.2.3=1;")

		time.Sleep(9 * time.Minute)
		wantRecent(t, &r, "")
	})
}

func TestRecorder_isBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Recorder
		invalid := strings.Repeat("a\xff", 1000)
		for i := range 3600 {
			time.Sleep(time.Second)
			r.Add("memory", fmt.Sprint(i, invalid), "192.0.2.1")
			r.Add("memory", "heavy", "192.0.2.1")
		}

		minutes := r.causes["memory"]
		if len(minutes) > windowMinutes || len(minutes[0].clients) > clientsPerMinute {
			t.Errorf("kept %d minutes, with %d clients in the first", len(minutes), len(minutes[0].clients))
		}

		report := r.Recent()[0]
		if encoded, err := proto.Marshal(report); err != nil || len(encoded) > 2000 {
			t.Errorf("the report has %d bytes: %v", len(encoded), err)
		}
		if first := report.Clients[0]; report.Count != 1200 || first.User != "heavy" || first.Count != 600 {
			t.Errorf("%d events, most of them of %v", report.Count, first)
		}
	})
}
