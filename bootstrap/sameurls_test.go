package bootstrap

import (
	"strings"
	"testing"
)

func TestSameURL(t *testing.T) {
	for _, same := range []string{
		"http://localhost:1 http://LOCALHOST:1",
		"http://localhost:1 http://127.0.0.1:1",
		"http://[::1]:1 http://localhost:1",
		"http://m1.example.com:1 http://M1.Example.com.:1",
		"http://m1:2380 http://m1:02380",
		"http://[fd00::1]:1 http://[FD00:0:0:0:0:0:0:1]:1",
		"http://[::ffff:10.0.0.1]:1 http://10.0.0.1:1",
		"http://b%C3%BCro:1 http://büro:1",
		"unix:///run/a unix:///run/./a",
	} {
		a, b, _ := strings.Cut(same, " ")
		if !SameURL(a, b) || !SameURL(b, a) {
			t.Errorf("%s: the URLs are considered different", same)
		}
	}

	for _, others := range []string{
		"http://m1:1 http://m1:2",
		"http://m1:1 http://m2:1",
		"http://m1:1 https://m1:1",
		"http://127.0.0.1:1 http://[::1]:1",
		"http://localhost:1 http://127.0.0.2:1",
		"unix:///run/a unix:///run/A",
	} {
		a, b, _ := strings.Cut(others, " ")
		if SameURL(a, b) {
			t.Errorf("%s: the URLs are considered equal", others)
		}
	}
}

// Two spellings of one URL belong to one member.
func TestParseInitialCluster_sameURLTwice(t *testing.T) {
	if peers, err := ParseInitialCluster("a=http://m1:1,b=http://M1:1"); err == nil {
		t.Errorf("accepted as %+v", peers)
	}
	if !SpelledAlike([]string{"http://a:1", "http://b:1"}, []string{"http://B:1", "http://A:1"}) {
		t.Error("order and letter case make a difference")
	}
	if SpelledAlike([]string{"http://localhost:1"}, []string{"http://127.0.0.1:1"}) {
		t.Error("localhost is its address")
	}
}

// A restore and the start after it may call this host by its name and its address.
func TestSameMembers_localhost(t *testing.T) {
	members := []Member{{PeerURLs: []string{"http://localhost:1"}}, {PeerURLs: []string{"http://127.0.0.1:2"}}}
	for port, want := range map[string]bool{"2": true, "3": false} {
		peers := []Peer{{PeerURLs: []string{"http://127.0.0.1:1"}}, {PeerURLs: []string{"http://localhost:" + port}}}
		if same, err := SameMembers(t.Context(), nil, peers, members); same != want || err != nil {
			t.Errorf("port %s: %t, %v", port, same, err)
		}
	}
}
