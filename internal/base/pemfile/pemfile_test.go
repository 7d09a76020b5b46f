package pemfile_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"math/big"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

const two = "-----BEGIN A-----\nAAAA\n-----END A-----\n"

func TestBlocks_damaged(t *testing.T) {
	blocks, err := pemfile.Blocks([]byte("about\n" + two + "-----BEGIN B-----\nAAAA\n" + two))
	if len(blocks) != 2 || !errors.Is(err, pemfile.ErrDamaged) || !strings.Contains(err.Error(), "line 5") {
		t.Fatalf("%d blocks, %v", len(blocks), err)
	}
	if blocks, err = pemfile.Blocks([]byte(two + two)); len(blocks) != 2 || err != nil {
		t.Fatalf("%d blocks, %v", len(blocks), err)
	}
}

// A bundle must not lose a block silently.
func TestText_refusesMangledBlock(t *testing.T) {
	for name, mangled := range map[string]string{
		"escaped line ends":  strings.ReplaceAll(two, "\n", `\n`),
		"on one line":        strings.ReplaceAll(two, "\n", " "),
		"typographic dashes": strings.ReplaceAll(two, "-----", "\u2014\u2013"),
		"quoted in a mail":   "> " + strings.ReplaceAll(two, "\n", "\n> "),
		"joined to the next": strings.TrimSpace(two) + two,
	} {
		if _, err := pemfile.Text([]byte(two + mangled)); !errors.Is(err, pemfile.ErrDamaged) || !strings.Contains(err.Error(), "line 4") {
			t.Errorf("%s: %v", name, err)
		}
	}

	inUTF16 := strings.Join(strings.Split(two, ""), "\x00")
	if _, err := pemfile.Text([]byte(two + inUTF16)); !errors.Is(err, textfile.ErrNUL) {
		t.Errorf("appended in UTF-16: %v", err)
	}
}

func TestText_ignoresTextBetweenBlocks(t *testing.T) {
	for name, between := range map[string]string{
		"a name in Latin-1":             "friendlyName: M\xfcller\n",
		"a heading":                     "=== BEGIN OF OUR CAs ===\n",
		"a block in a comment":          "# " + strings.ReplaceAll(two, "\n", "\n# ") + "\n",
		"the mark of the appended file": "\ufeff",
	} {
		if got, err := pemfile.Text([]byte(two + between + two)); string(got) != two+two || err != nil {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

func TestFirst(t *testing.T) {
	text := two + string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: []byte{1}}))
	got, err := pemfile.First([]byte(text), "PRIVATE KEY")
	if err != nil || !strings.HasPrefix(string(got), "-----BEGIN EC PRIVATE KEY") {
		t.Fatal(string(got), err)
	}
	if _, err := pemfile.First([]byte(two), "PRIVATE KEY"); err == nil || err.Error() != "no private key in it" {
		t.Fatal(err)
	}
}

func TestText_archives(t *testing.T) {
	for in, want := range map[string]string{
		"3005020103" + "3000":                 "openssl pkcs12 -in FILE",
		"300d06092a864886f70d010702" + "a000": "PKCS#7 archive (.p7b) without a readable certificate",
		"3003020101":                          "neither PEM nor DER",
		"308201000201":                        "binary",
		hex.EncodeToString([]byte("MIIB")):    "neither PEM nor DER",
	} {
		der, err := hex.DecodeString(in)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := pemfile.Text(der); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", in, err)
		}
	}
}

// archive returns a PKCS#7 archive with two copies of a certificate, and that certificate.
func archive(t testing.TB) (der, cert []byte) {
	t.Helper()
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	cert, err = x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		t.Fatal(err)
	}

	tagged := func(content []byte) asn1.RawValue {
		return asn1.RawValue{Class: asn1.ClassContextSpecific, IsCompound: true, Bytes: content}
	}
	type sequence []asn1.ObjectIdentifier
	signed, err := asn1.Marshal(struct {
		Version             int
		Digests             sequence `asn1:"set"`
		Content             sequence
		Certificates        asn1.RawValue
		SignersWithoutLists sequence `asn1:"set"`
	}{1, nil, sequence{{1, 2, 840, 113549, 1, 7, 1}}, tagged(bytes.Repeat(cert, 2)), nil})
	if err != nil {
		t.Fatal(err)
	}

	der, err = asn1.Marshal(struct {
		Type    asn1.ObjectIdentifier
		Content asn1.RawValue
	}{asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 2}, tagged(signed)})
	if err != nil {
		t.Fatal(err)
	}
	return der, cert
}

// A PKCS#7 archive stands for its certificates, under either name that Windows gives it.
func TestBlocks_archive(t *testing.T) {
	archive, cert := archive(t)
	for name, content := range map[string][]byte{
		"DER":         archive,
		"PKCS7":       pem.EncodeToMemory(&pem.Block{Type: "PKCS7", Bytes: archive}),
		"CERTIFICATE": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: archive}),
	} {
		// The PEM forms get one more block. DER, the only name of three letters, gets none.
		blocks, err := pemfile.Blocks(append(content, bytes.Repeat([]byte(two), min(1, len(name)-3))...))
		if (name == "DER" && len(blocks) != 2) || (name != "DER" && len(blocks) != 3) || err != nil || !bytes.Equal(blocks[1].Bytes, cert) {
			t.Errorf("%s: %d blocks, %v", name, len(blocks), err)
		}
	}
}

func FuzzText(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	f.Add([]byte(two))
	f.Add([]byte("\xff\xfe-"))
	f.Add([]byte("0\x03\x02\x01\x03"))
	// Without their first blank, these begin like UTF-16 or DER.
	f.Add([]byte(" \xad\x00\n-----BEGIN F"))
	f.Add([]byte(" \xff\xfe\n" + two))
	f.Add([]byte(" 0\x28\n" + two))
	f.Add([]byte(" 0\x2b\x02\x01\x03\n" + two))
	der, _ := archive(f)
	f.Add(der)
	f.Add([]byte(two + string(pem.EncodeToMemory(&pem.Block{Type: "PKCS7", Bytes: der})) + two))

	f.Fuzz(func(t *testing.T, content []byte) {
		text, err := pemfile.Text(content)
		if (text == nil) != (err != nil) {
			t.Fatalf("%q, %v", text, err)
		}
		if err != nil {
			return
		}
		if reread, err := pemfile.Text(text); err != nil || string(reread) != string(text) {
			t.Fatalf("%q read again is %q, %v", text, reread, err)
		}
	})
}
