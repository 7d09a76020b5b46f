package settings

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// A difference is a line of testdata/differences.txt, which describes the format.
type difference struct {
	outcome, message string
	settings         []string
}

func readDifferences(t *testing.T) (all []difference) {
	t.Helper()
	text, err := os.ReadFile("testdata/differences.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if line != "" && !strings.HasPrefix(line, "#") {
			columns := strings.Split(line, " | ")
			verdict, message, _ := strings.Cut(columns[0], ": ")
			all = append(all, difference{verdict, message, columns[1:]})
		}
	}
	return all
}

// input returns the flags and variables of a member with these settings, and writes its configuration file.
// The certificates are in dir. client and peer are addresses.
func (d difference) input(t *testing.T, dir, client, peer string) (flags []Given, environ []string) {
	t.Helper()
	memberDir := t.TempDir()
	expand := strings.NewReplacer("$DIR", dir, "$CLIENT", client, "$PEER", peer).Replace
	values := map[string]string{
		"data-dir": filepath.Join(memberDir, "data"), "heartbeat-interval": "20", "election-timeout": "200",
		"listen-client-urls": "http://$CLIENT", "advertise-client-urls": "http://$CLIENT",
		"listen-peer-urls": "http://$PEER", "initial-advertise-peer-urls": "http://$PEER",
		"name": "m",
	}

	var file []string
	for _, setting := range d.settings {
		switch {
		case strings.HasPrefix(setting, "--"):
			name, value, _ := strings.Cut(setting[2:], "=")
			values[name] = value
		case strings.HasPrefix(setting, "ETCD_"):
			key, _, _ := strings.Cut(strings.TrimPrefix(setting, "ETCD_"), "=")
			delete(values, strings.ToLower(strings.ReplaceAll(key, "_", "-")))
			environ = append(environ, expand(setting))
		default:
			key, _, _ := strings.Cut(setting, ":")
			delete(values, key)
			file = append(file, setting)
		}
	}

	useFile := len(file) > 0
	for _, name := range slices.Sorted(maps.Keys(values)) {
		flags = append(flags, Given{Name: name, Value: expand(values[name])})
		file = append(file, name+": "+values[name])
	}
	if !useFile {
		return flags, environ
	}

	path := filepath.Join(memberDir, "etcd.yaml")
	if err := os.WriteFile(path, []byte(expand(strings.Join(file, "\n"))), 0o600); err != nil {
		t.Fatal(err)
	}
	return []Given{{Name: "config-file", Value: path}}, environ
}

func TestDifferences_read(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeCertificate(t, dir)

	for _, d := range readDifferences(t) {
		if d.outcome == "exits" {
			continue
		}

		flags, environ := d.input(t, dir, "127.0.0.1:2379", "127.0.0.1:2380")
		s := Read(flags, environ, OwnDefaults)
		verdict := "starts"
		output := strings.Join(s.Warnings, "\n")
		if err := cmp.Or(cmp.Or(s.Refusals()...), s.Config.Validate()); err != nil {
			verdict, output = "refuses", err.Error()
		}
		if verdict != d.outcome || !strings.Contains(output, d.message) {
			t.Errorf("%q: %s with %q, want: %s with %q", d.settings, verdict, output, d.outcome, d.message)
		}
	}
}

// writeCertificate writes a self-signed cert.pem and its key.pem.
func writeCertificate(t *testing.T, dir string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}

	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "m"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true,
	}
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)

	write := func(name, kind string, der []byte) error {
		return os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
	}
	err = cmp.Or(certErr, keyErr, write("cert.pem", "CERTIFICATE", certDER), write("key.pem", "PRIVATE KEY", keyDER))
	if err != nil {
		t.Fatal(err)
	}
}
