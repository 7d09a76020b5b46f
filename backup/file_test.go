package backup

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// Every setting that names a file refuses one that is too large, endless, or never ready.
func TestSettings_unusableFiles(t *testing.T) {
	dir := t.TempDir()
	large := filepath.Join(dir, "large")
	fifo := filepath.Join(dir, "fifo")
	if err := errors.Join(os.WriteFile(large, []byte(ageHeader), 0o600), os.Truncate(large, 2*maxFile), syscall.Mkfifo(fifo, 0o600)); err != nil {
		t.Fatal(err)
	}

	const local = "https://127.0.0.1:1" // OpenStore does not connect
	open := func(t *testing.T, a Access, env ...string) error {
		staticKeys(t)
		for _, pair := range env {
			name, value, _ := strings.Cut(pair, "=")
			t.Setenv(name, value)
		}
		a.dial = dialOnly(t, "")
		_, _, err := a.OpenStore("s3://backups?endpoint=" + local)
		return err
	}

	for setting, read := range map[string]func(*testing.T, string) error{
		"recipients": func(_ *testing.T, path string) error { _, err := ParseRecipients([]string{path}); return err },
		"private key": func(t *testing.T, path string) error {
			_, err := Decrypt(bufio.NewReader(strings.NewReader(ageHeader)), path)
			if !errors.Is(err, ErrNoKey) {
				t.Errorf("%v is not ErrNoKey, so the backup counts as damaged", err)
			}
			return err
		},
		"credentials": func(t *testing.T, path string) error { return open(t, Access{CredentialsFile: path}) },
		"CA bundle":   func(t *testing.T, path string) error { return open(t, Access{}, "AWS_CA_BUNDLE="+path) },
		"identity token": func(t *testing.T, path string) error {
			return open(t, Access{CredentialsSource: sourceWebIdentity}, envIdentityToken+"="+path, "AWS_ENDPOINT_URL_STS="+local)
		},
		"container token": func(t *testing.T, path string) error {
			return open(t, Access{CredentialsSource: sourceContainer}, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE="+path, envContainerFull+"="+local)
		},
	} {
		for path, want := range map[string]string{
			large: "larger than 4 MiB", "/dev/zero": "larger than 4 MiB", fifo: "nothing was written", dir: "is a directory", dir + "/none": "no such file",
		} {
			if strings.HasSuffix(setting, "token") && path != large && path != dir+"/none" {
				want = "not a regular file"
			}
			synctest.Test(t, func(t *testing.T) {
				if err := read(t, path); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%s in %s: %v, want %q", setting, path, err, want)
				}
			})
		}
	}
}

// A key from process substitution opens more than one file.
func TestDecrypt_keyFromPipe(t *testing.T) {
	key, public, err := NewKey(time.Now())
	to, parseErr := ParseRecipients([]string{public})
	r, w, pipeErr := os.Pipe()
	if err := errors.Join(err, parseErr, pipeErr); err != nil {
		t.Fatal(err)
	}
	defer r.Close()

	go func() {
		io.WriteString(w, key)
		w.Close()
	}()

	for i := range 2 {
		encrypted, err := age.EncryptReader(strings.NewReader("text"), to...)
		if err != nil {
			t.Fatal(err)
		}

		plain, err := Decrypt(bufio.NewReader(encrypted), fmt.Sprint("/dev/fd/", r.Fd()))
		if err != nil {
			t.Fatalf("file %d: %v", i, err)
		}
		if text, err := io.ReadAll(plain); err != nil || !bytes.Equal(text, []byte("text")) {
			t.Errorf("file %d: %q, %v", i, text, err)
		}
	}
}

// age-keygen -pq writes such a key.
func TestEncrypt_postQuantumKey(t *testing.T) {
	key, err := age.GenerateHybridIdentity()
	testkit.Must(t, err)
	keyFile := filepath.Join(t.TempDir(), "backup.key")
	testkit.Must(t, os.WriteFile(keyFile, fmt.Appendf(nil, "# public key: %s\n%s\n", key.Recipient(), key), 0o600))
	to, err := ParseRecipients([]string{key.Recipient().String()})
	testkit.Must(t, err)

	var encrypted bytes.Buffer
	w, err := Encrypt(&encrypted, to)
	testkit.Must(t, err)
	_, err = io.WriteString(w, "text")
	testkit.Must(t, errors.Join(err, w.Close()))
	if !strings.Contains(encrypted.String(), "-> mlkem768x25519 ") {
		t.Errorf("the header names no post-quantum recipient: %.60q", &encrypted)
	}

	plain, err := Decrypt(bufio.NewReader(&encrypted), keyFile)
	testkit.Must(t, err)
	if text, err := io.ReadAll(plain); err != nil || string(text) != "text" {
		t.Errorf("decrypted %q, %v", text, err)
	}
}

func TestParseRecipients_unusableTogether(t *testing.T) {
	_, classic, err := NewKey(time.Now())
	hybrid, hybridErr := age.GenerateHybridIdentity()
	if err := errors.Join(err, hybridErr); err != nil {
		t.Fatal(err)
	}
	quantum := hybrid.Recipient().String()
	for list, want := range map[string]string{
		quantum: "", classic + " " + classic: "", classic + " " + quantum: "cannot encrypt to these keys", strings.Repeat(classic+" ", maxRecipients+1): "at most 1024",
	} {
		if _, err := ParseRecipients(strings.Fields(list)); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.80s: %v, want %q", list, err, want)
		}
	}
}

// Addresses and keys that no request could use are refused without a request.
func TestOpenStore_unusableRequests(t *testing.T) {
	for _, tt := range []struct{ endpoint, proxy, variable, id, want string }{
		{endpoint: "https://store.invalid"},
		{endpoint: "https://store.invalid", variable: "http://user:hidden@proxy.invalid:3128"},
		{endpoint: "https://store.invalid", variable: "proxy.invalid:3128"},
		{endpoint: "https://store.invalid:90000", want: "port from 1 to 65535"},
		{endpoint: "https://:9000", want: "must have a host name"},
		{endpoint: "https://store.invalid", proxy: "http://proxy.invalid:0", want: "--backup-proxy is not a valid URL"},
		{endpoint: "https://store.invalid", variable: "http://user:hidden%zz@proxy.invalid", want: "HTTPS_PROXY is not a valid URL"},
		{endpoint: "https://store.invalid", id: "\n", want: "line break"},
	} {
		staticKeys(t)
		t.Setenv("AWS_ACCESS_KEY_ID", "id"+tt.id)
		if t.Setenv("HTTPS_PROXY", tt.variable); tt.variable != "" {
			tt.proxy = proxyFromEnvironment
		}

		_, _, err := Access{Proxy: tt.proxy, dial: dialOnly(t, "")}.OpenStore("s3://backups?endpoint=" + tt.endpoint)
		if text := fmt.Sprint(err); (err == nil) != (tt.want == "") || !strings.Contains(text, tt.want) || strings.Contains(text, "hidden") {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
