package config

import (
	"strings"
	"testing"
)

func TestConfig_acme(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(*Config)
		want string // in the error; empty for none
	}{
		"as it is":          {func(*Config) {}, ""},
		"beside client CAs": {func(c *Config) { c.ClientTLS.ClientCertAuth, c.ClientTLS.TrustedCAFile = true, "config_test.go" }, ""},
		"http":              {func(c *Config) { c.ClientTLS.ACME.Directory = "http://ca/" }, "--acme-directory"},
		"without directory": {func(c *Config) { c.ClientTLS.ACME.Directory, c.ClientTLS.ACME.Email = "", "a@b" }, "--acme-email requires --acme-directory"},
		"two certificates":  {func(c *Config) { c.ClientTLS.CertFile, c.ClientTLS.KeyFile = "config_test.go", "config_test.go" }, "are mutually exclusive"},
		"self-signed too":   {func(c *Config) { c.ClientTLS.AutoTLS = true }, "are mutually exclusive"},
		"the secret":        {func(c *Config) { c.ClusterSecretFile = "s" }, "are mutually exclusive"},
		"challenge":         {func(c *Config) { c.ClientTLS.ACME.Challenge = "dns-01" }, `--acme-challenge "dns-01": use http-01 or tls-alpn-01`},
		"email":             {func(c *Config) { c.ClientTLS.ACME.Email = "ops" }, "--acme-email"},
		"host with port":    {func(c *Config) { c.ClientTLS.ACME.Hosts = []string{"a:80"} }, "--acme-hosts"},
		"listen":            {func(c *Config) { c.ClientTLS.ACME.Listen = "80" }, "--listen-acme"},
		"missing CA":        {func(c *Config) { c.ClientTLS.ACME.CAFile = "none" }, "--acme-ca-file: open none"},
		"port of clients":   {func(c *Config) { c.ClientTLS.ACME.Challenge = "tls-alpn-01" }, "--acme-challenge tls-alpn-01 listens on :443, which conflicts with --listen-client-urls https://127.0.0.1:443"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := NewConfig()
			cfg.ListenClientURLs = MustParseURLs("https://127.0.0.1:443")
			cfg.AdvertiseClientURLs = cfg.ListenClientURLs
			cfg.ClientTLS.ACME.Directory = "https://ca.example.com/directory"
			c.edit(&cfg)

			err := cfg.Validate()
			unexpectedError := c.want == "" && err != nil
			missingError := c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want))
			if unexpectedError || missingError {
				t.Fatalf("%v, want %q", err, c.want)
			}
		})
	}
}
