package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"hash/crc32"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// fixedToken returns a token with a fixed key, and its file. The CA's hash is padded with zeros.
func fixedToken(t testing.TB, holder *pb.JoinToken, caKey []byte, urls ...string) (*JoinToken, []byte) {
	hash := make([]byte, sha256.Size)
	copy(hash, caKey)
	token := NewJoinToken(ed25519.NewKeyFromSeed(bytes.Repeat([]byte("seed"), 8)),
		&pb.CreateJoinTokenResponse{Token: holder, TrustDomain: "example.internal", CaKeys: [][]byte{hash}, Urls: urls})
	text, err := token.Encode(time.Unix(0, 0))
	must(t, err)
	return token, text
}

// A changed file is rejected with one line that lacks the key, or is still the same token.
func FuzzParseJoinToken(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	want, good := fixedToken(f, &pb.JoinToken{Name: "m4"}, []byte("ca"), "https://a:2380", "https://b:2380")
	f.Add(good)
	f.Add(bytes.ReplaceAll(good, []byte("\n"), []byte("\r\n")))
	f.Add(bytes.ReplaceAll(good, []byte("\n"), []byte(`\n`)))
	f.Fuzz(func(t *testing.T, text []byte) {
		got, err := ParseJoinToken(text)
		switch {
		case err == nil && !reflect.DeepEqual(got, want):
			t.Error("accepted as another token")
		case err == nil:
		case bytes.Equal(text, good):
			t.Errorf("valid token rejected: %v", err)
		case strings.Contains(err.Error(), "\n"):
			t.Errorf("error spans several lines: %v", err)
		case strings.Contains(err.Error(), base64.StdEncoding.EncodeToString(want.key.Seed())[:24]):
			t.Errorf("error leaks the key: %v", err)
		}
	})
}

// The token of any valid user is read as it was written.
func FuzzJoinToken_roundTrip(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	f.Add("alice", []byte("\xff\x00\""), true)
	f.Add(`CORP\nancy: O’Brien`, []byte("\u0897\U0001fae9é"), true)
	f.Add("bob", []byte{}, false)
	f.Fuzz(func(t *testing.T, user string, caKey []byte, hasURL bool) {
		if certificate.CheckUser(user) != nil {
			return
		}
		var urls []string
		if hasURL {
			urls = []string{"https://a:2379"}
		}
		want, text := fixedToken(t, &pb.JoinToken{User: user}, caKey, urls...)
		if got, err := ParseJoinToken(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%v\n%s", err, text)
		}
	})
}

// The checksum is that of version 0.2.0, with any version of Go. The CA's hash has characters that are new in Unicode 16.
func TestJoinToken_checksumIsStable(t *testing.T) {
	token, _ := fixedToken(t, &pb.JoinToken{User: "zoë"}, []byte("\u0897\U0001fae9é\xff"), "https://a:2379")
	if got := token.checksum(); got != "bed90bf72cf73cbb" {
		t.Errorf("checksum %s", got)
	}
	if got := string(escapeNewer("\"\u0897\U0001fae9é\"")); got != `"\u0897\U0001fae9é"` {
		t.Errorf("what a newer Go prints became %s", got)
	}

	var all []rune
	for r := range rune(0x40000) { // the higher planes have no letters
		all = append(all, r)
	}
	quoted := strconv.Quote(string(all))
	if unicode.Version == "15.0.0" && string(escapeNewer(quoted)) != quoted {
		t.Error("a character of Unicode 15 is escaped")
	}
	if got := crc32.ChecksumIEEE(escapeNewer(quoted)); got != 0xa9bb6e80 {
		t.Errorf("characters are quoted differently than by Go 1.26: %#x", got)
	}
}
