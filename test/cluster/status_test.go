package cluster_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
	local "github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

func awaitStatus(t *testing.T, m *testcluster.Member, text string) {
	t.Helper()
	testkit.Until(t, "a status with "+text, func() bool {
		_, out := post(t, nil, m.ClientURL, "/v3/conclave/overview/show", "", "{}")
		return strings.Contains(out, text) && strings.Contains(out, "Degraded")
	})
}

// The name of a dead member leads to another one.
func TestStatus_anotherMemberAtTheAddress(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		other := testcluster.Listen(t, "127.0.0.1:0")
		go http.Serve(other, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"raft": {"member_id": "1", "cluster_id": "2", "ready": true}}`)
		}))
		c := testcluster.Start(t, 1, testcluster.Options{})
		if _, err := client(t, c.Endpoints()...).MemberAddAsLearner(testContext(t), []string{"http://" + other.Addr().String()}); err != nil {
			t.Fatal(err)
		}
		awaitStatus(t, c.Members[0], "another member responds at its address")
	})
}

// A host starts once before its peers are configured, and then gets other client URLs too.
func TestStatus_configuredAfterTheFirstStart(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		configured := false
		moved := "http://127.0.0.1:1"
		c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
			if cfg.InitialCluster += ",other=" + moved; configured {
				cfg.AdvertiseClientURLs = daemon.MustParseURLs(moved)
			} else {
				cfg.InitialCluster = ""
			}
		}})

		m := c.Members[0]
		m.Stop()
		configured = true
		launchAll(m)

		awaitStatus(t, m, "formed a cluster of its own before --initial-cluster was set")
		if urls, _ := local.ClientURLs(m.Dir); !slices.Equal(urls, []string{moved}) {
			t.Errorf("commands on this host would use %q", urls)
		}
	})
}
