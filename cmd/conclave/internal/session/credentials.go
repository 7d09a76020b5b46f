package session

import (
	"errors"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// tlsFlags reads the TLS flags. It rejects an explicitly empty value, which usually comes from
// an unset shell variable.
func tlsFlags(c *cli.Context, s contexts.Context) (clientv3.SecureConfig, error) {
	for _, name := range []string{"cert", "key", "cacert"} {
		if c.IsSet(name) && c.String(name) == "" {
			return clientv3.SecureConfig{}, exit.Failf(exit.BadArgs, "empty string is passed to --%s option", name)
		}
	}
	secure := clientv3.SecureConfig{
		Cert:               s.Cert,
		Key:                s.Key,
		Cacert:             s.CACert,
		InsecureTransport:  c.Bool("insecure-transport"),
		InsecureSkipVerify: c.Bool("insecure-skip-tls-verify"),
	}
	if !c.Bool("insecure-discovery") {
		secure.ServerName = s.DiscoverySRV
	}
	return secure, nil
}

// Passphrases returns the file of --key-passphrase-file, or of its variable.
func Passphrases(c *cli.Context) certificate.Passphrases {
	return certificate.Passphrases(cmdline.Global(c, "key-passphrase-file"))
}

// authFlags reads the login flags. It returns nil for an anonymous client.
func authFlags(c *cli.Context, user string) (*clientv3.AuthConfig, error) {
	g := cmdline.Globals(c)
	if token := g.String("auth-jwt-token"); token != "" {
		return &clientv3.AuthConfig{Token: token}, nil
	}
	login, err := Login(user, g.String("password"), func() (string, error) {
		line, err := PromptSecret(c, "Password: ")
		if err != nil && line == "" {
			return "", errors.New("no password provided: enter it at the prompt, or set CONCLAVE_PASSWORD")
		}
		return line, nil
	})

	// etcd's client does not log in with an empty password. For bcrypt, a NUL byte is the same password.
	if login != nil && login.Password == "" && c.App.Metadata[emptyPasswordKey] != nil {
		login.Password = "\x00"
	}
	return login, err
}

const emptyPasswordKey = "empty-password"

// AllowEmptyPassword makes a command log in even if the password is empty, so that it can find or repair such an
// account. Other commands then send no login, like etcdctl.
func AllowEmptyPassword(c *cli.Context) { setMetadata(c, emptyPasswordKey, true) }

// Login returns the credentials of user, or nil if user is empty. The password is the given one,
// else the part of user after a colon, else the result of ask.
func Login(user, password string, ask func() (string, error)) (*clientv3.AuthConfig, error) {
	switch {
	case user == "":
		return nil, nil
	case password != "":
		return &clientv3.AuthConfig{Username: user, Password: password}, nil
	}
	if name, pass, ok := strings.Cut(user, ":"); ok {
		return &clientv3.AuthConfig{Username: name, Password: pass}, nil
	}
	pass, err := ask()
	if err != nil {
		return nil, err
	}
	return &clientv3.AuthConfig{Username: user, Password: pass}, nil
}
