package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/rangetable"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// errJoinTokenFile is wrapped when the file of --join-token-file cannot be used. The text names
// the file and says what to do.
var errJoinTokenFile = errors.New("--join-token-file")

// The file of a join token is a comment and one PEM block with the seed of its key.
const (
	pemJoinToken = "CONCLAVE JOIN TOKEN"
	headerCAKeys = "CA-Keys" // the SHA-256 of the public keys of the servers' CAs
	headerURLs   = "URLs"
	headerMember = "Member"
	headerUser   = "User"

	joinVersion = "1"
)

// JoinToken lets its holder obtain one certificate. The token's ID tells the cluster which one. It is safe
// for concurrent use.
type JoinToken struct {
	key         ed25519.PrivateKey
	trustDomain string
	caKeys      []string // hashes, see caKeyOf
	urls        []string // where it can be used: peer URLs for a member's token, otherwise client URLs
	user        string   // the holder: a user, or else a member
	member      string
}

// NewJoinKey generates the key of a new join token. The cluster gets only its public half.
func NewJoinKey() (ed25519.PrivateKey, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate the key of a join token: %w", err)
	}
	return key, nil
}

// NewJoinToken returns the token for a key that CreateJoinToken has registered with answer r.
func NewJoinToken(key ed25519.PrivateKey, r *pb.CreateJoinTokenResponse) *JoinToken {
	t := &JoinToken{key: key, trustDomain: r.GetTrustDomain(), urls: r.GetUrls(), user: r.GetToken().GetUser(), member: r.GetToken().GetName()}
	for _, ca := range r.GetCaKeys() {
		t.caKeys = append(t.caKeys, string(ca))
	}
	return t
}

// ID returns the token's id, as join-token list shows it.
func (t *JoinToken) ID() string { return hex.EncodeToString(t.id()) }

func (t *JoinToken) id() []byte { return ledger.TokenID(t.public()) }

func (t *JoinToken) public() []byte {
	public, _ := t.key.Public().(ed25519.PublicKey)
	return public
}

// URLs returns where the token can be used: client URLs for a user's token, otherwise peer URLs.
func (t *JoinToken) URLs() []string { return slices.Clone(t.urls) }

// User returns the user of a client's token, "" for a member's.
func (t *JoinToken) User() string { return t.user }

// Member returns the name of the member that the token is for, "" for a client's.
func (t *JoinToken) Member() string { return t.member }

// String names the token without its key.
func (t *JoinToken) String() string { return "join token " + t.ID() }

// GoString is String: %#v must not print keys either.
func (t *JoinToken) GoString() string { return t.String() }

// Encode returns the content of the token's file. expiry appears only in the file's comment: the cluster enforces
// the expiry in its own record.
func (t *JoinToken) Encode(expiry time.Time) ([]byte, error) {
	purpose := fmt.Sprintf("one host join as member %s", t.member)
	headers := map[string]string{
		"Version": joinVersion, "Trust-Domain": t.trustDomain, "Checksum": t.checksum(),
		headerCAKeys: hex.EncodeToString([]byte(strings.Join(t.caKeys, ""))), headerURLs: strings.Join(t.urls, ","),
	}
	if t.user != "" {
		purpose = fmt.Sprintf("one client obtain a certificate for %q", t.user)
		headers[headerUser] = t.user
	} else {
		headers[headerMember] = t.member
	}

	var b bytes.Buffer
	fmt.Fprintf(&b, "# Join token %s of a conclave cluster. It lets %s,\n# once, until %s. Do not share it with anyone else.\n", t.ID(), purpose, expiry.UTC().Format(time.RFC3339))
	if err := pem.Encode(&b, &pem.Block{Type: pemJoinToken, Headers: headers, Bytes: t.key.Seed()}); err != nil {
		return nil, fmt.Errorf("encode a join token: %w", err)
	}
	return b.Bytes(), nil
}

// checksum detects damage in copying, as that of the cluster secret does.
func (t *JoinToken) checksum() string {
	urls := strings.Split(strings.Join(t.urls, ","), ",") // an empty list is hashed as one empty URL
	text := escapeNewer(fmt.Sprintf("%q %q %q %q %q", t.trustDomain, urls, t.user, t.member, t.caKeys))
	sum := sha256.Sum256(append(text, t.key.Seed()...))
	return hex.EncodeToString(sum[:8])
}

// escapeNewer escapes the characters that Unicode 15 lacks, as %q does in Go 1.26. That keeps the checksum stable
// across Go versions: %q depends on Go's Unicode tables, and the bytes of a CA key hash may form any character.
func escapeNewer(quoted string) (text []byte) {
	known := rangetable.Assigned("15.0.0")
	for _, r := range quoted {
		if unicode.Is(known, r) {
			text = utf8.AppendRune(text, r)
		} else {
			text = append(text, strings.Trim(strconv.QuoteRuneToASCII(r), "'")...)
		}
	}
	return text
}

// Write creates the token's file with mode 0600. It never replaces a file.
func (t *JoinToken) Write(path string, expiry time.Time) error {
	text, err := t.Encode(expiry)
	if err != nil {
		return err
	}
	err = durable.CreateFile(path, text, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return wording.Refuse(fs.ErrExist, "%s already exists and was not overwritten: choose another file name", path)
	}
	return err
}

// LoadJoinToken reads the file of --join-token-file. It refuses a file that everybody can read.
// Errors wrap errJoinTokenFile.
func LoadJoinToken(path string) (*JoinToken, error) {
	text, err := certificate.ReadPrivate(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w %s: no such file; create a token on the cluster with `conclave join-token create`", errJoinTokenFile, path)
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%w %s: not readable by this user", errJoinTokenFile, path)
	case err != nil:
		return nil, fmt.Errorf("%w %s: %w", errJoinTokenFile, path, err)
	}

	t, err := ParseJoinToken(text)
	if err != nil {
		return nil, fmt.Errorf("%w %s: %w; copy the file again, or create a new token with `conclave join-token create`", errJoinTokenFile, path, err)
	}
	return t, nil
}

// ParseJoinToken parses the content of a token's file. Its errors are short phrases that never
// quote the content.
func ParseJoinToken(content []byte) (*JoinToken, error) {
	errNotToken := errors.New("not a join token, or truncated")
	blocks, err := pemfile.Blocks(content)
	if err != nil {
		return nil, textfile.Explain(content, errNotToken)
	}

	block := blocks[0]
	switch {
	case block.Type != pemJoinToken:
		return nil, errNotToken
	case block.Headers["Version"] != joinVersion:
		return nil, fmt.Errorf("unsupported join token format %.20q (this version supports format %s)", block.Headers["Version"], joinVersion)
	case len(blocks) > 1:
		return nil, errors.New("the file contains more than one join token")
	case len(block.Bytes) != ed25519.SeedSize:
		return nil, errors.New("damaged: invalid key size")
	}

	t := &JoinToken{
		key: ed25519.NewKeyFromSeed(block.Bytes), trustDomain: block.Headers["Trust-Domain"],
		user: block.Headers[headerUser], member: block.Headers[headerMember],
	}
	if urls := block.Headers[headerURLs]; urls != "" {
		t.urls = strings.Split(urls, ",")
	}

	keys, err := hex.DecodeString(block.Headers[headerCAKeys])
	for key := range slices.Chunk(keys, sha256.Size) {
		t.caKeys = append(t.caKeys, string(key))
	}
	if err != nil || block.Headers["Checksum"] != t.checksum() {
		return nil, errors.New("damaged: checksum mismatch")
	}
	return t, nil
}

// caKeyOf returns the hash of a CA's public key, by which the holder of a token recognizes the cluster's
// servers.
func caKeyOf(ca *x509.Certificate) []byte {
	sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
	return sum[:]
}
