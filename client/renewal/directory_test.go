package renewal

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// A directory is where a program keeps a certificate, among files of its own. It knows what a renewal may change.
type directory struct {
	t     *testing.T
	rand  *rand.Rand
	root  string // has the directory, and the targets of its links
	paths Paths

	key         crypto.Signer
	keyFile     string
	replacesKey bool   // conclave has generated the key, as far as anybody can tell
	caFile      string // the file that must get the new CAs, or ""
}

// foreignText is in files of conclave's too, and must survive in them.
const foreignText = "# kept by the operator\n-----BEGIN DH PARAMETERS-----\nMAYCARcCAQI=\n-----END DH PARAMETERS-----\n"

var rsaKey = sync.OnceValue(func() crypto.Signer {
	key, _ := rsa.GenerateKey(cryptorand.Reader, 2048)
	return key
})

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func newDirectory(t *testing.T, r *rand.Rand, ca *certificate.Authority, foreignCA []byte) *directory {
	d := &directory{t: t, rand: r, root: t.TempDir()}
	testkit.Must(t, os.Mkdir(d.path(""), 0o755))
	keyPEM := d.generateKey()
	cert, err := ca.Issue(certificate.Request{
		Profile: certificate.ProfileClient, CN: "app", CSR: pkitest.NewRequest(t, d.key), Now: time.Now(), Lifetime: time.Hour,
	})
	testkit.Must(t, err)

	certPEM := certificate.EncodeCertificates(cert)
	caPEM := certificate.EncodeCertificates(ca.Certificate())
	extra := pick(r, nil, []byte(foreignText))
	d.paths.Cert = d.path("app.pem")
	switch pick(r, "separate", "separate", "named key", "bundle", "bundle with CAs") {
	case "separate":
		if linked := d.put("app.pem", certPEM, extra); linked {
			d.replacesKey = false
		}
		d.putKey("app-key.pem", extra, keyPEM)
	case "named key":
		d.put("app.pem", certPEM)
		d.put("app-key.pem", keyPEM) // a copy that nobody has named
		d.putKey("own.key", keyPEM)
		d.paths.Key = d.keyFile
		d.replacesKey = false
	case "bundle":
		d.putKey("app.pem", keyPEM, certPEM, extra)
	case "bundle with CAs":
		d.putKey("app.pem", certPEM, keyPEM, caPEM, pick(r, nil, foreignCA))
		d.caFile = d.paths.Cert
	}

	d.putCAFile(caPEM, foreignCA)
	for _, name := range []string{".lock", "ca.crt", "other.pem", ".app.pem.tmp-notes"} {
		d.put(name, foreignCA)
	}
	if r.IntN(3) == 0 { // only files that are created later inherit it
		setACL(d.path(""), "system.posix_acl_default")
	}
	return d
}

func (d *directory) path(name string) string { return filepath.Join(d.root, "app", name) }

func (d *directory) generateKey() (keyPEM []byte) {
	d.key = pkitest.NewKey(d.t)
	switch pick(d.rand, "own", "own", "own", "SEC 1", "P-384", "Ed25519", "RSA") {
	case "own":
		d.replacesKey = true
	case "SEC 1":
		der, err := x509.MarshalECPrivateKey(d.key.(*ecdsa.PrivateKey))
		testkit.Must(d.t, err)
		return pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})
	case "P-384":
		d.key, _ = ecdsa.GenerateKey(elliptic.P384(), cryptorand.Reader)
	case "Ed25519":
		_, d.key, _ = ed25519.GenerateKey(cryptorand.Reader)
	case "RSA":
		d.key = rsaKey()
	}

	keyPEM, err := certificate.EncodeKey(d.key)
	testkit.Must(d.t, err)
	return keyPEM
}

func (d *directory) putKey(name string, content ...[]byte) {
	d.keyFile = d.path(name)
	if linked := d.put(name, content...); linked {
		d.replacesKey = false
	}
}

func (d *directory) putCAFile(caPEM, foreignCA []byte) {
	switch pick(d.rand, "none", "own", "mixed", "foreign", "of a CA") {
	case "own":
		d.put("ca.pem", caPEM)
		d.caFile = d.path("ca.pem")
	case "mixed":
		if linked := d.put("ca.pem", foreignCA, caPEM, []byte(foreignText)); !linked {
			d.caFile = d.path("ca.pem")
		}
	case "foreign":
		d.put("ca.pem", foreignCA)
	case "of a CA":
		d.put("ca.pem", caPEM)
		d.put("ca-key.pem", []byte("secret"))
	}
}

// put writes a file with a random Access. linked says that its name is a symbolic link.
func (d *directory) put(name string, content ...[]byte) (linked bool) {
	path := d.path(name)
	outside := filepath.Join(d.root, name)
	testkit.Must(d.t, os.WriteFile(outside, slices.Concat(content...), 0o600))
	testkit.Must(d.t, os.Chmod(outside, pick[fs.FileMode](d.rand, 0o600, 0o400, 0o640, 0o644)))
	if d.rand.IntN(3) == 0 {
		setACL(outside, "system.posix_acl_access")
	}
	if owner := pick(d.rand, 0, 4242); os.Geteuid() == 0 {
		testkit.Must(d.t, os.Chown(outside, owner, pick(d.rand, owner, 4243)))
	}

	switch pick(d.rand, "file", "file", "file", "file", "hard link", "symbolic link") {
	case "hard link":
		testkit.Must(d.t, os.Link(outside, path))
	case "symbolic link":
		testkit.Must(d.t, os.Symlink(outside, path))
		return true
	default:
		testkit.Must(d.t, os.Rename(outside, path))
	}
	return false
}

// setACL lets one more user read. It does nothing on a file system without ACLs.
func setACL(path, attribute string) {
	if runtime.GOOS != "linux" {
		return
	}

	const version, anyID = 2, 1<<32 - 1
	type entry struct {
		Tag, Perm uint16
		ID        uint32
	}
	entries := []entry{{0x01, 6, anyID}, {0x02, 4, 4244}, {0x04, 0, anyID}, {0x10, 4, anyID}, {0x20, 0, anyID}} // linux/posix_acl.h
	value, _ := binary.Append(binary.LittleEndian.AppendUint32(nil, version), binary.LittleEndian, entries)
	_ = unix.Setxattr(path, attribute, value, 0)
}

// A fileState is what a program that opens a name gets.
type fileState struct {
	content string
	access  durable.Access
	link    bool
}

// snapshot returns the state of every file, except for the documented marker of --then.
func (d *directory) snapshot() map[string]fileState {
	files := map[string]fileState{}
	testkit.Must(d.t, filepath.WalkDir(d.root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || entry.Name() == ".app.pem.hook-pending" {
			return err
		}
		f, err := readFile(path)
		if err == nil {
			files[path] = fileState{string(f.Content), *f.Access, f.Target != ""}
		}
		return err
	}))
	return files
}
