package cluster_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// repeatedKeys returns the keys of a JSON object that occur more than once.
func repeatedKeys(line string) (duplicates []string, err error) {
	d := json.NewDecoder(strings.NewReader(line))
	if _, err := d.Token(); err != nil {
		return nil, err
	}

	seen := map[string]bool{}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return nil, err
		}
		if name := fmt.Sprint(key); seen[name] {
			duplicates = append(duplicates, name)
		} else {
			seen[name] = true
		}

		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return nil, err
		}
	}
	return duplicates, nil
}

// The log says when a peer goes away and when it returns, and does not repeat itself in between. No
// line has a key twice.
func TestLogs_peerOff(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var log testkit.Buffer
		c := testcluster.Start(t, 3, testcluster.Options{Log: &log, Configure: func(_ int, cfg *daemon.Config) {
			cfg.CompactHashCheckTime = 20 * time.Millisecond // repeated until all members respond
		}})
		first := c.AwaitLeader()
		leader := c.Members[first]
		follower := c.Members[(first+1)%3]
		stopped := c.Members[(first+2)%3]
		client := client(t, leader.ClientURL) // a client does not repeat a compaction that it sent to the stopped member
		putThrough(t, client, "a", "b")

		const sends = "etcd_network_peer_sent_failures_total"
		failures := func() float64 { return metricSum(t, leader, sends) + metricSum(t, follower, sends) } // either may lead later
		logOffset := len(log.String())
		failuresBefore := failures()
		stoppedID := fmt.Sprintf("%x", stopped.Daemon.ID())

		stopped.Stop()
		if _, err := client.Compact(testContext(t), 2); err != nil {
			t.Fatal(err)
		}
		testkit.Until(t, "50 failed attempts to reach the peer", func() bool {
			time.Sleep(time.Second) // reading the metrics is expensive
			return failures() >= failuresBefore+50
		})

		text := log.String()[logOffset:]
		named := false
		type message struct {
			Level, Message string
			Member         string `json:"log-of"`
		}
		counts := map[message]int{}

		for line := range strings.Lines(text) {
			var m message
			if err := json.Unmarshal([]byte(line), &m); err != nil {
				t.Fatal(err)
			}
			if m.Level == "debug" || m.Member == stopped.Name {
				continue
			}
			named = named || strings.Contains(line, stoppedID)
			if counts[m]++; counts[m] > 5 {
				t.Fatalf("%s repeats %q:\n%s", m.Member, m.Message, text)
			}
		}
		if !named {
			t.Errorf("no line names the stopped peer:\n%s", text)
		}

		logOffset = len(log.String())
		launchAll(stopped)
		testkit.Until(t, "a line that the peer is back", func() bool {
			return strings.Contains(log.String()[logOffset:], "established connection with peer")
		})

		c.Stop()
		for line := range strings.Lines(log.String()) {
			if duplicates, err := repeatedKeys(line); err != nil || len(duplicates) > 0 {
				t.Errorf("duplicate keys %q, error %v, in %s", duplicates, err, line)
			}
		}
	})
}
