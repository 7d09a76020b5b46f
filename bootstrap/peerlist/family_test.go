package peerlist

import (
	"net"
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestWithoutUnreachableFamily(t *testing.T) {
	listen := func(host string) (open, closed string) {
		ln, err := net.Listen("tcp", host+":0")
		if err != nil {
			testkit.SkipHost(t, "the test needs a loopback address of each family: %v", err)
		}
		t.Cleanup(func() { ln.Close() })
		return ln.Addr().String(), host + ":0" // nothing listens on port 0
	}

	up4, down4 := listen("127.0.0.1")
	up6, down6 := listen("[::1]")
	for name, c := range map[string]struct{ list, want []string }{
		"both work":            {list: []string{up4, up6}},
		"neither works":        {list: []string{down4, down6}},
		"a host is down":       {list: []string{up4, down4, up6, down6}},
		"not the same hosts":   {list: []string{up4, up4, down6}},
		"only IPv6 works":      {[]string{down4, up6}, []string{up6}},
		"only IPv4, one fails": {[]string{up4, down4, down6, down6}, []string{up4, down4}},
	} {
		if c.want == nil {
			c.want = c.list
		}
		if got := WithoutUnreachableFamily(t.Context(), c.list); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
