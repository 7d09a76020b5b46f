package settings

import "github.com/conclave-kv/conclave/daemon"

// acmeFlags configure an ACME server as the issuer of the client port's certificate.
func acmeFlags() []Flag {
	return []Flag{
		textFlag("acme-directory", "directory URL of an ACME server (such as step-ca, Vault or Let's Encrypt) that issues the client port's certificate; setting it accepts the server's terms of service", func(c *daemon.Config) *string { return &c.ClientTLS.ACME.Directory }),
		textFlag("acme-ca-file", "CA bundle for verifying the ACME server", func(c *daemon.Config) *string { return &c.ClientTLS.ACME.CAFile }).withDefaultText("system roots"),
		textFlag("acme-email", "contact email address for the ACME account", func(c *daemon.Config) *string { return &c.ClientTLS.ACME.Email }),
		textFlag("acme-eab-file", "file with the key ID and HMAC key for ACME external account binding", func(c *daemon.Config) *string { return &c.ClientTLS.ACME.EABFile }),
		listFlag("acme-hosts", "host names and IP addresses to request in the certificate", func(c *daemon.Config) *[]string { return &c.ClientTLS.ACME.Hosts }).withDefaultText("from --advertise-client-urls"),
		textFlag("acme-challenge", "ACME challenge type: http-01 or tls-alpn-01", func(c *daemon.Config) *string { return &c.ClientTLS.ACME.Challenge }),
		textFlag("listen-acme", "host:port to listen on during ACME challenges", func(c *daemon.Config) *string { return &c.ClientTLS.ACME.Listen }).withDefaultText(":80, or :443 for tls-alpn-01"),
	}
}
