package console_test

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// conclave returns a command line of the binary under test.
func conclave(t testing.TB, args ...string) []string {
	return append([]string{testproc.Binary(t)}, args...)
}

// member is a running conclave.
type member struct {
	t           testing.TB
	name        string
	url         string // the client URL
	dir         string
	proc        *testproc.Program
	clientFlags []string // flags of client commands
	api         *http.Client
}

// launchMembers starts a cluster. flags is called with the number of each member.
func launchMembers(t testing.TB, n int, scheme string, flags func(i int) []string) []*member {
	t.Helper()
	c := testproc.NewCluster(t, n)
	var members []*member
	for i, host := range c.Members {
		m := &member{t: t, name: host.Name, url: scheme + "://127.0.0.1:" + host.ClientPort, dir: host.Home, api: http.DefaultClient}
		m.clientFlags = []string{"--endpoints", m.url}
		argv := []string{"--enable-console", "--listen-client-urls", m.url, "--advertise-client-urls", m.url}
		if flags != nil {
			argv = append(argv, flags(i)...)
		}
		m.proc = host.Launch(argv...)
		members = append(members, m)
	}
	return members
}

// kill kills the member's process.
func (m *member) kill() { m.proc.Kill() }

// run runs a client command and returns what it prints.
func (m *member) run(args ...string) string {
	m.t.Helper()
	return strings.TrimSpace(testproc.Run(m.t, "", conclave(m.t, slices.Concat(m.clientFlags, args)...)...))
}

// awaitReady waits until the member serves reads.
func (m *member) awaitReady() *member {
	m.t.Helper()
	testkit.UntilNoError(m.t, testTimeout, m.name+" to serve", func() error {
		err := m.post("kv/range", map[string]any{"key": "AA=="}, nil)
		if err != nil && strings.Contains(err.Error(), "user name is empty") {
			return nil
		}
		return err
	})
	return m
}

// awaitRevisionTimes waits until the cluster records the times of revisions.
func (m *member) awaitRevisionTimes() *member {
	m.t.Helper()
	m.await("times to be recorded", func() bool {
		var r struct {
			Earliest string `json:"earliest_time"`
		}
		return m.post("conclave/timeline/lookup", map[string]any{}, &r) == nil && r.Earliest != ""
	})
	return m
}

// post sends a request to the JSON gateway.
func (m *member) post(path string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}

	r, err := m.api.Post(m.url+"/v3/"+path, "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}

	if r.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", path, r.Status, text)
	}
	if response == nil {
		return nil
	}
	return json.Unmarshal(text, response)
}

// put writes keys in transactions of 100.
func (m *member) put(keys int, pair func(i int) (key, value string)) {
	m.t.Helper()
	type put struct {
		Key   string `json:"key"`
		Value string `json:"value"`
	}

	work := make(chan int)
	failed := make(chan error, 16) // one result per worker
	for range cap(failed) {
		go func() {
			var err error
			for first := range work {
				var ops []map[string]put
				for i := first; i < min(first+100, keys); i++ {
					k, v := pair(i)
					ops = append(ops, map[string]put{"request_put": {base64.StdEncoding.EncodeToString([]byte(k)), base64.StdEncoding.EncodeToString([]byte(v))}})
				}
				if err == nil {
					err = m.post("kv/txn", map[string]any{"success": ops}, nil)
				}
			}
			failed <- err
		}()
	}

	for i := 0; i < keys; i += 100 {
		work <- i
	}
	close(work)

	for range cap(failed) {
		if err := <-failed; err != nil {
			m.t.Fatal(err)
		}
	}
}

// await polls until ok returns true, and fails the test after a timeout.
func (m *member) await(description string, ok func() bool) {
	m.t.Helper()
	for deadline := time.Now().Add(testTimeout); !ok(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			m.t.Fatalf("timed out after %v waiting for %s", testTimeout, description)
		}
	}
}
