package config

import (
	"fmt"
	"strings"
)

// maxValidity bounds SelfSignedCertValidity, in years. A longer time does not fit into a
// time.Duration, and etcd's certificates then expire before they begin.
const maxValidity = 292

// SelfSigned reports whether the member creates the port's certificate itself.
func SelfSigned(t TLSFiles) bool { return t.AutoTLS && t.CertFile == "" && t.KeyFile == "" }

// SelfSigned reports whether the member creates the certificate of one of its ports itself.
func (c Config) SelfSigned() bool { return SelfSigned(c.ClientTLS) || SelfSigned(c.PeerTLS) }

// effective returns the settings that apply to the client port. With a self-signed certificate,
// etcd ignores all other files. Here, the port requires client certificates if both
// ClientCertAuth and a CA are set: that is possible, and the user asked for it.
func (t TLSFiles) effective() TLSFiles {
	switch {
	case !SelfSigned(t):
		t.AutoTLS = false
	case t.ClientCertAuth && t.TrustedCAFile != "":
		t.ClientCertFile = ""
		t.ClientKeyFile = ""
	default:
		return TLSFiles{AutoTLS: true}
	}
	return t
}

// effectiveForPeers is effective for the peer port. With members' self-signed certificates there is
// nothing to verify.
func (t TLSFiles) effectiveForPeers() TLSFiles {
	if SelfSigned(t) {
		return TLSFiles{AutoTLS: true}
	}
	return t.effective()
}

// validateAutoTLSWithSecret refuses two kinds of certificates for one port.
func (c Config) validateAutoTLSWithSecret() error {
	var flags []string
	if SelfSigned(c.ClientTLS) {
		flags = append(flags, "--auto-tls")
	}
	if SelfSigned(c.PeerTLS) {
		flags = append(flags, "--peer-auto-tls")
	}
	if len(flags) == 0 {
		return nil
	}

	defaultNote := ""
	if c.ClusterSecretFile == DefaultClusterSecretFile {
		defaultNote = " (the default, used because the file exists)"
	}
	list := strings.Join(flags, ", ")
	remove := "remove " + list + ", because the built-in CA issues verifiable certificates"
	return fmt.Errorf("--cluster-secret-file %s%s and %s are mutually exclusive: %s", c.ClusterSecretFile, defaultNote, list,
		c.secretConflict(remove, remove+"; only a cluster that does not use the secret may start with --cluster-secret-file= instead"))
}

func (c Config) validateValidity() error {
	if years := c.SelfSignedCertValidity; c.SelfSigned() && (years == 0 || years > maxValidity) {
		return fmt.Errorf("--self-signed-cert-validity %d: must be between 1 and %d years", years, maxValidity)
	}
	return nil
}

// autoTLSWarnings returns warnings about self-signed certificates: what they do not prove, and
// which settings have no effect. clients and peers are the URLs to listen on. A warning about
// encryption does not apply if all of them are plaintext.
func (c Config) autoTLSWarnings(clients, peers URLs) (out []string) {
	if c.AdoptCA {
		return nil // the member and "conclave status" report what remains of the old settings
	}

	const hint = "; to use the built-in CA instead, " + AdoptAdvice
	if SelfSigned(c.ClientTLS) && !clients.allPlain() {
		out = append(out, "--auto-tls: the certificate is self-signed, so client connections are encrypted, but clients cannot verify the server's identity"+hint)
	}
	if SelfSigned(c.PeerTLS) && !peers.allPlain() {
		out = append(out, "--peer-auto-tls: the certificates are self-signed, so peer connections are encrypted but not authenticated, and anyone who can reach a peer port can impersonate a member"+hint)
	}

	for _, p := range []struct {
		prefix           string
		given, effective TLSFiles
	}{{"", c.ClientTLS, c.ClientTLS.effective()}, {"peer-", c.PeerTLS, c.PeerTLS.effectiveForPeers()}} {
		if p.given.AutoTLS && !p.effective.AutoTLS {
			out = append(out, fmt.Sprintf("--%sauto-tls is ignored because --%[1]scert-file is set", p.prefix))
		}
		if ignored := p.given.verificationFlags(p.prefix); p.effective.AutoTLS && len(ignored) > 0 && !p.effective.ClientCertAuth {
			out = append(out, fmt.Sprintf("%s: ignored with --%sauto-tls, as in etcd: client certificates are not requested", strings.Join(ignored, ", "), p.prefix))
		}
	}
	return out
}

// verificationFlags returns the given flags that concern the other side's certificate.
func (t TLSFiles) verificationFlags(prefix string) (flags []string) {
	for _, f := range []flagUse{
		{prefix + "client-cert-auth", t.ClientCertAuth}, {prefix + "trusted-ca-file", t.TrustedCAFile != ""},
		{crlFlag(prefix), t.CRLFile != ""}, {prefix + "cert-allowed-cn", len(t.AllowedCNs) > 0},
		{hostnameFlag(prefix), len(t.AllowedHostnames) > 0},
	} {
		if f.set {
			flags = append(flags, "--"+f.name)
		}
	}
	return flags
}
