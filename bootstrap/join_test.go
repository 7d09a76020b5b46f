package bootstrap_test

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
)

func TestPlan_join(t *testing.T) {
	hosts := hostsOf(map[string]netip.Addr{
		"a.example.com": netip.MustParseAddr("192.0.2.1"), "b.example.com": netip.MustParseAddr("192.0.2.2"),
	})
	peers, err := bootstrap.ParseInitialCluster("a=http://a.example.com:1,b=http://192.0.2.2:1,c=http://192.0.2.3:1")
	if err != nil {
		t.Fatal(err)
	}
	source := &bootstrap.Static{Peers: peers, Hosts: hosts}
	plan, err := bootstrap.Resolve(t.Context(), source, bootstrap.Self{Name: "c"}, bootstrap.Options{Joining: true, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}

	// The cluster lists the first member by address and the second by host name, the reverse of the configuration.
	// The joining member has no name yet.
	const one, two, three = "http://192.0.2.1:1", "http://b.example.com:1", "http://192.0.2.3:1"
	tests := []struct {
		name    string
		members []bootstrap.Member
		want    string // in the error; empty for none
		mark    error
	}{
		{"matches", members(1, "one", one, 2, "two", two, 3, "", three), "", nil},
		{"notAdded", members(1, "one", one, 2, "two", two), `run "conclave member add c --peer-urls=http://192.0.2.3:1" on the cluster first`, bootstrap.ErrMismatch},
		{"startedElsewhere", members(1, "one", one, 2, "two", two, 3, "c", three), `was already started as "c"`, bootstrap.ErrRefused},
		{"count", members(1, "one", one, 3, "", three), `member count is unequal: 3 initial members are configured`, bootstrap.ErrMismatch},
		{"countSuggests", members(1, "one", one, 3, "", three), `set --initial-cluster c=http://192.0.2.3:1,one=http://192.0.2.1:1`, bootstrap.ErrMismatch},
		{"unmatched", members(1, "one", one, 2, "", "http://192.0.2.9:1", 3, "", three), `unmatched member while checking PeerURLs: member 2`, bootstrap.ErrMismatch},
		{"unmatchedSuggests", members(1, "one", one, 2, "", "http://192.0.2.9:1", 3, "", three), `2=http://192.0.2.9:1`, bootstrap.ErrMismatch},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, err := plan.Join(t.Context(), hosts, bootstrap.Running{ClusterID: 77, Members: tt.members})
			if tt.want != "" {
				if err == nil || !strings.Contains(err.Error(), tt.want) || !errors.Is(err, tt.mark) || strings.Contains(err.Error(), "\n") {
					t.Errorf("error %v", err)
				}
				return
			}

			if err != nil {
				t.Fatal(err)
			}
			if got.ClusterID != 77 || got.Self != 3 || got.Name != "c" || got.String() != "c=http://192.0.2.3:1,one=http://192.0.2.1:1,two=http://b.example.com:1" {
				t.Errorf("joined as %+v", got)
			}
		})
	}
}

// If the peers come from DNS, the advice is about its records, because --initial-cluster cannot be
// combined with --discovery-srv.
func TestPlan_joinCorrectsRecords(t *testing.T) {
	const a, b, c, d = "http://192.0.2.1:1", "http://192.0.2.2:1", "http://192.0.2.3:1", "http://192.0.2.4:1"
	running := bootstrap.Running{ClusterID: 7, Members: members(1, "a", a, 2, "b", b, 3, "", c)}
	for _, tt := range []struct {
		records []bootstrap.Member
		want    string
	}{
		{members(1, "a", a, 2, "b", b, 3, "c", c, 4, "d", d), "the cluster has 3: remove the SRV record of example.com for " + d + ", which is not a member"},
		{members(1, "a", a, 3, "c", c), "the cluster has 3: publish an SRV record of example.com for " + b + ", which is a member"},
		{members(1, "a", a, 3, "c", c, 4, "d", d), "remove the SRV record of example.com for " + d + ", which is not a member, and publish an SRV record of example.com for " + b + ", which is a member"},
	} {
		plan := bootstrap.Plan{Name: "c", PeerURLs: []string{c}, Members: tt.records, Domain: "example.com"}
		_, err := plan.Join(t.Context(), nil, running)
		if !errors.Is(err, bootstrap.ErrMismatch) || !strings.HasSuffix(err.Error(), tt.want) || strings.Contains(err.Error(), "--initial-cluster") {
			t.Errorf("got %v, want %s", err, tt.want)
		}
	}
}

// members builds a member list from triples of ID, name and peer URL.
func members(fields ...any) []bootstrap.Member {
	var out []bootstrap.Member
	for i := 0; i < len(fields); i += 3 {
		out = append(out, bootstrap.Member{ID: uint64(fields[i].(int)), Name: fields[i+1].(string), PeerURLs: []string{fields[i+2].(string)}})
	}
	return out
}

// "member add" prints this list while other members have not started: they have no
// name, and one of them has two URLs.
func TestPlan_joinBesideUnnamed(t *testing.T) {
	const list = "a=http://192.0.2.1:1,=http://192.0.2.2:1,=http://192.0.2.3:1,=http://192.0.2.3:2,c=http://192.0.2.4:1"
	if _, err := bootstrap.ParseInitialCluster(list); err == nil || !strings.Contains(err.Error(), "--initial-cluster-state existing") {
		t.Errorf("a new cluster: %v, want the hint at the flag that takes the list", err)
	}

	peers, err := bootstrap.ParseRunningCluster(list)
	if err != nil {
		t.Fatal(err)
	}
	plan, err := bootstrap.Resolve(t.Context(), &bootstrap.Static{Peers: peers}, bootstrap.Self{Name: "c"}, bootstrap.Options{Joining: true, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}

	all := members(1, "a", "http://192.0.2.1:1", 2, "", "http://192.0.2.2:1", 3, "", "http://192.0.2.3:1", 4, "", "http://192.0.2.4:1")
	all[2].PeerURLs = append(all[2].PeerURLs, "http://192.0.2.3:2")
	got, err := plan.Join(t.Context(), nil, bootstrap.Running{ClusterID: 7, Members: all})
	if err != nil {
		t.Fatal(err)
	}
	if got.Self != 4 || len(got.Members) != 4 {
		t.Errorf("joined as %+v", got)
	}
}
