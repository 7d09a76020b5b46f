package settings

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

// fromFile reads a configuration file with this text.
func fromFile(t *testing.T, text string) (*Settings, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "conclave.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return New([]Given{{Name: "config-file", Value: path}}, nil)
}

// Names are read as strings, even if they look like another YAML type.
func TestServerFile_preservesStrings(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"007", "1.10", "0x1f", "0o17", "1e3", "1_000", "yes", "no", "on", "true", "null", "Null", ".inf", "2026-01-02", "12:30:45", "+1"} {
		s, err := fromFile(t, "name: "+name+"\ninitial-cluster-token: "+name+"\n")
		if err != nil {
			t.Errorf("name: %s: %v", name, err)
		} else if s.Config.Name != name || s.Config.InitialClusterToken != name {
			t.Errorf("name: %s is read as %q, the token as %q", name, s.Config.Name, s.Config.InitialClusterToken)
		}
	}
	s, err := fromFile(t, "log-outputs: [007, 1.10]\ndata-dir: 2026-01-02\npeer-transport-security:\n  allowed-cn: 0x1f\n")
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(append(s.Config.LogOutputs, s.Config.DataDir, s.Config.PeerTLS.AllowedCNs[0]), " "); got != "007 1.10 2026-01-02 0x1f" {
		t.Errorf("got %s", got)
	}
}

// Settings other than strings accept YAML's notations, and those of etcd's files.
func TestServerFile_valuesOfOtherKinds(t *testing.T) {
	t.Parallel()
	s, err := fromFile(t, `
max-txn-ops: 1_000
snapshot-count: 1e4
quota-backend-bytes: 0x10000000
corrupt-check-time: 15000000000
compact-hash-check-time: 90s
enable-pprof: yes
pre-vote: off
wal-dir: null
discovery-srv: ~
data-dir:
name: ""
`)
	if err != nil {
		t.Fatal(err)
	}

	c := s.Config
	if c.MaxTxnOps != 1000 || c.SnapshotCount != 10000 || c.QuotaBackendBytes != 1<<28 || c.CorruptCheckTime != 15*time.Second ||
		c.CompactHashCheckTime != 90*time.Second || !c.EnablePprof || c.PreVote {
		t.Errorf("got %+v", c)
	}
	if c.WalDir+c.DiscoverySRV+c.DataDir+c.Name != "" {
		t.Errorf("null or empty settings have values: %+v", c)
	}

	if s, err := fromFile(t, `{"name": null, "max-txn-ops": 5}`); err != nil || s.Config.Name != "" {
		t.Errorf("a null of JSON: %v, %v", s, err)
	}
}

// A member that was started as 7 when its file said 007 finds its data again.
func TestServerFile_legacyDirectoryName(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("7.conclave", 0o700); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{"name: 007": "7.conclave", "name: '007'": "", "name: 8": "", "name: 007\ndata-dir: d": "d"} {
		s, err := fromFile(t, text)
		if err != nil {
			t.Fatal(err)
		}
		if s.Config.DataDir != want {
			t.Errorf("%q has its data in %q, want %q", text, s.Config.DataDir, want)
		}
	}
}

// Text files of Windows are read like others: UTF-16, byte order marks, CR and LF at line ends.
func TestServerFile_formsOfText(t *testing.T) {
	t.Parallel()
	const text = "# Größe\nname: möwe\r\nmax-txn-ops: 5\r\n"
	units := utf16.Encode([]rune(text))
	for form, data := range map[string][]byte{
		"byte-order mark":               []byte("\ufeff" + text),
		"UTF-16":                        encode16(binary.LittleEndian, append([]uint16{0xfeff}, units...)),
		"UTF-16, big end first":         encode16(binary.BigEndian, append([]uint16{0xfeff}, units...)),
		"lines that end with CR and LF": []byte(strings.ReplaceAll(strings.ReplaceAll(text, "\r", ""), "\n", "\r\n")),
	} {
		if s, err := fromFile(t, string(data)); err != nil {
			t.Errorf("%s: %v", form, err)
		} else if s.Config.Name != "möwe" || s.Config.MaxTxnOps != 5 {
			t.Errorf("%s: got %+v", form, s.Config)
		}
	}
}

func encode16(order binary.AppendByteOrder, units []uint16) []byte {
	var out []byte
	for _, u := range units {
		out = order.AppendUint16(out, u)
	}
	return out
}

// The error for a character pasted from a web page has its position and the remedy.
func TestServerFile_pastedCharacters(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ name, text, want string }{
		{"non-breaking space behind a key", "name:\u00a0m1\ndata-dir: d\n", "line 1, character 6: a non-breaking space (U+00A0)"},
		{"non-breaking spaces before a key", "peer-transport-security:\n\u00a0\u00a0cert-file: x\n", "line 2, character 1: cert-file: a non-breaking space"},
		{"non-breaking space behind a value", "name: m1\ndata-dir: /d\u00a0\n", "line 2, character 13: data-dir: a non-breaking space"},
		{"curly quotes", "name: m1\ndata-dir: “/d”\n", `line 2, character 11: data-dir: a curly quote (U+201C), probably pasted from a document: type a straight one (")`},
		{"curly quotes around a key", "‘name’: m1\n", "line 1, character 1: name: a curly quote"},
		{"fence", "```yaml\nname: m1\n```\n", "line 1: ``` is a Markdown code fence"},
		{"fence at the end", "name: m1\n```\n", "line 2: ``` is a Markdown code fence"},
		{"tab", "peer-transport-security:\n\tcert-file: x\n", "line 2, character 1: YAML does not allow a tab"},
		{"zero-width character", "name: m1\ndata-dir: /d\u200b/e\n", "line 2, character 13: data-dir: an invisible character (U+200B), probably pasted from a document: delete it"},
		{"en dash in a key", "# a – b\ndata–dir: d\n", "line 2, character 5: data–dir: a typographic dash (U+2013), probably pasted from a document: type a hyphen (-)"},
		{"en dash in a key of a section", "peer-transport-security:\n  cert–file: x\n", "line 2, character 7: cert–file: a typographic dash"},
		{"minus sign", "quota-backend-bytes: \u22121\n", "line 1, character 22: quota-backend-bytes: a typographic dash"},
		{"other encoding", "# a\nname: m\xf6we\n", "line 2, character 8: byte 0xf6 is not valid UTF-8"},
		{"UTF-16 without a mark", "n\x00a\x00", "UTF-16 without a byte-order mark"},
		{"environment file", "# etcd\nETCD_NAME=m1\n", "line 2 sets a variable, and is not YAML"},
		{"rich text", `{\rtf1\ansi name: m1}`, "the file has no settings"},
		{"no space behind a colon", "name:m1\ndata-dir: d\n", "line 1: expected name: followed by a space and the value"},
		{"variables", "name=m1\n", "line 1: expected name: followed by a space"},
		{"first line copied with its indentation", "# a\n  name: m1\ndata-dir: d\n", "line 3 is indented less than line 2"},
		{"the same behind a mark", "---\n  name: m1\ndata-dir: d\n---\n", "line 3 is indented less than line 2"},
		{"anything else", "# a\nname: m1: m2\n", "yaml: line 2: mapping values are not allowed in this context; write each setting as KEY: VALUE"},
		{"wrong value", "name: m1\nmax-txn-ops: many\n", "max-txn-ops: use an integer from 0 to 18446744073709551615 (line 2)"},
	} {
		_, err := fromFile(t, tt.text)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v\nwant %s", tt.name, err, tt.want)
		}
	}

	several, err := fromFile(t, "---\nname: m1\n---\nmax-txn-ops: 5\n")
	if err != nil || len(several.Warnings) != 2 || !strings.Contains(several.Warnings[1], "ignoring the settings after") {
		t.Errorf("several documents: %v, %v", several, err)
	}

	// Names and paths may contain such characters.
	s, err := fromFile(t, "name: m–1 # “so”\ndata-dir: /srv/Bob’s data\n")
	if err != nil || s.Config.Name != "m–1" || s.Config.DataDir != "/srv/Bob’s data" {
		t.Errorf("got %v, %v", s, err)
	}
}

// The same in variables and on the command line.
func TestServerSettings_pastedCharacters(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		flags   []Given
		environ []string
		want    string
	}{
		{[]Given{{Name: "name", Value: "“m1”"}}, nil, `invalid value "“m1”" for flag -name: it contains a curly quote`},
		{[]Given{{Name: "initial-cluster", Value: "m1=http://a:1\u00a0,m2=http://b:1"}}, nil, "non-breaking space"},
		{nil, []string{"ETCD_LISTEN_CLIENT_URLS=‘http://127.0.0.1:2379’"}, "for ETCD_LISTEN_CLIENT_URLS: it contains a curly quote"},
	} {
		if _, err := New(tt.flags, tt.environ); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("got %v, want %s", err, tt.want)
		}
	}
}

// A duration without a unit keeps its meaning, and gets a warning if that is probably a mistake.
func TestServerFile_durationWithoutUnit(t *testing.T) {
	t.Parallel()
	for _, flag := range Flags() {
		if !flag.duration {
			continue
		}

		for value, warns := range map[string]bool{"300": true, "5_000": true, "86400000": true, "0": false, "100000000": false, "300ns": false, "300s": false} {
			s, err := fromFile(t, flag.Name+": "+value+"\n")
			if err != nil {
				t.Fatalf("%s: %s: %v", flag.Name, value, err)
			}
			if _, notes := s.Report(); strings.Contains(strings.Join(notes, "\n"), "nanoseconds, as in etcd; add the unit") != warns {
				t.Errorf("%s: %s: %q", flag.Name, value, notes)
			}
			if flag.Name == "discovery-timeout" && value == "300" && s.Config.DiscoveryTimeout != 300 {
				t.Errorf("300 is read as %v", s.Config.DiscoveryTimeout)
			}
		}
	}
}
