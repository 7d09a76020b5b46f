package dnssrv

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

func TestParseHostList(t *testing.T) {
	t.Parallel()
	members, err := ParseHostList(strings.NewReader("\ufeff# three\r\n\r\nM1 192.0.2.1\r\n m2.Example.com.\t2001:db8::2  2390 # two\nm3 ::ffff:192.0.2.3 02380 2378"), "example.com", "http")
	const want = "[{0 m1 [http://192.0.2.1:2380] [http://192.0.2.1:2379]} {0 m2 [http://[2001:db8::2]:2390] [http://[2001:db8::2]:2379]} {0 m3 [http://192.0.2.3:2380] [http://192.0.2.3:2378]}]"
	if err != nil || fmt.Sprint(members) != want {
		t.Errorf("got %v, %v", members, err)
	}
}

func TestParseHostList_refuses(t *testing.T) {
	t.Parallel()
	var many strings.Builder
	for i := range 65 {
		fmt.Fprintf(&many, "m%d 192.0.2.%d\n", i, i+1)
	}

	for text, want := range map[string]string{
		"":                                   "no host is listed: expected NAME ADDRESS",
		"# m1 192.0.2.1\n":                   "no host is listed",
		"m1 192.0.2.1\n\nm2":                 "line 3: 1 fields: expected NAME ADDRESS [PEER-PORT [CLIENT-PORT]]",
		"m1 192.0.2.1 1 2 3":                 "line 1: 5 fields",
		"192.0.2.1 m1":                       `line 1: "192.0.2.1" is not a valid host name`,
		"m1 m1.example.com":                  `line 1: "m1.example.com" is not a valid host address`,
		"m1 0.0.0.0":                         `"0.0.0.0" is not a valid host address`,
		"m1 fe80::1%eth0":                    "is not a valid host address",
		"m_1 192.0.2.1":                      `"m_1" is not a valid host name`,
		"m1.example.net 192.0.2.1":           `"m1.example.net" is not a valid host name in example.com`,
		"ns 192.0.2.1":                       `"ns" is not a valid host name`,
		strings.Repeat("x", 64) + " 1.2.3.4": "is not a valid host name",
		"m1 192.0.2.1 0":                     `port "0" is not between 1 and 65535`,
		"m1 192.0.2.1 -1":                    `port "-1"`,
		"m1 192.0.2.1 2380 65536":            `port "65536"`,
		"m1 192.0.2.1 2379":                  "port 2379 is both the peer port and the client port",
		"m1 192.0.2.1\nM1 192.0.2.2":         "line 2: m1 is listed twice",
		"m1 192.0.2.1\nm2 192.0.2.1 2379 1":  "line 2: m2 uses 192.0.2.1:2379, which m1 already uses",
		strings.Repeat("x", 1<<17):           "line 1 is too long",
		many.String():                        "line 65: more than 64 hosts",
	} {
		_, err := ParseHostList(strings.NewReader(text), "example.com", "https")
		wantErrorContains(t, err, want)
	}
}

func FuzzParseHostList(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	f.Add("m1 192.0.2.1 2380 2379\nm2 2001:db8::1 # x\n")
	f.Fuzz(func(t *testing.T, text string) {
		members, err := ParseHostList(strings.NewReader(text), "example.com", "https")
		if err != nil {
			if strings.Contains(err.Error(), "\n") {
				t.Errorf("%q: %v", text, err)
			}
			return
		}
		records, omission := Layout("example.com", members, nil)
		if _, err := NewServer("example.com", records, discard); err != nil || omission != "" || len(records) < 3*len(members) {
			t.Errorf("%q: %d records, %v, %s", text, len(records), err, omission)
		}
	})
}
