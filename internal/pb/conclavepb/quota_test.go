package conclavepb

import "testing"

func TestQuota_covers(t *testing.T) {
	for _, c := range []struct {
		profile, names, name string
		want                 bool
	}{
		{"client", "app-*", "app-1", true},
		{"client", "app-*", "app-", true},
		{"client", "app-*", "App-1", false},
		{"client", "app-*", "my-app-1", false},
		{"client", "app-1", "app-1", true},
		{"client", "app-1", "app-12", false},
		{"client", "*", "anybody", true},
		{"server", "*.example.com", "Web.Example.com", true},
		{"server", "*.example.com", "a.web.example.com", true},
		{"server", "*.example.com", "example.com", false},
		{"server", "*.example.com", ".example.com", false},
		{"server", "*.example.com", "*.example.com", false},
		{"server", "*.example.com", "web.example.com.evil.org", false},
		{"server", "10.0.0.7", "10.0.0.7", true},
		{"server", "10.0.0.7", "10.0.0.70", false},
		{"server", "web", "WEB", true},
		{"server", "web", "\u212aeb", false},
	} {
		if got := (&Quota{Profile: c.profile, Names: c.names}).Covers(c.name); got != c.want {
			t.Errorf("%s %s covers %q: %t", c.profile, c.names, c.name, got)
		}
	}
}
