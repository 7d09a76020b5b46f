package renewal

import (
	"bytes"
	"crypto/x509"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// Issued is a signer's response.
type Issued struct {
	// CertPEM is the certificate, followed by its intermediate CAs. CAPEM has the CAs that clients must trust.
	CertPEM, CAPEM []byte
	// Active and Retired are the signer's own CAs, as far as it tells.
	Active, Retired []*x509.Certificate

	// Foreign says that the old certificate is from another CA, and was renewed all the same.
	Foreign bool
	// Bounded says that the caller's rights allow less than the requested lifetime.
	Bounded bool
	// Unrecorded says that the certificate was signed with a data directory, and will not enter the inventory.
	Unrecorded bool
}

// Changes are the effect of a renewal.
type Changes struct {
	// Writes are in the order in which the files must be replaced. The CAs are first, because only another renewal
	// would update them after a crash. The certificate is last.
	Writes   []Write
	Messages []Message
}

// A Write replaces a file.
type Write struct {
	File    *File
	Content []byte
}

// A Message is something that the user should know. Its text is safe for a terminal.
type Message struct {
	Warning bool
	Text    string
	// CAs are to be printed after the text, because no file on this host may have them.
	CAs []*x509.Certificate
}

// Changes decides which files change. keyPEM is the new key, if the plan has one.
func (p Plan) Changes(issued Issued, keyPEM []byte) (c Changes) {
	h := p.Holding
	cas := newCAUpdate(h, issued)
	c.updateCAFiles(p, cas)

	parts := split(h.CertFile.Content)
	parts = replace(parts, isChainOf(h.Leaf, parts), issued.CertPEM)
	if h.bundlesCAs() {
		parts, _ = cas.apply(parts)
		c.noteSeveralCAs(h.CertFile, cas)
	}

	switch {
	case p.NewKey && h.KeyFile == h.CertFile:
		parts = withKey(parts, keyPEM)
	case p.NewKey:
		c.write(h.KeyFile, withKey(split(h.KeyFile.Content), keyPEM))
	case p.KeyKept != "" && h.KeyFile.Unreplaceable != nil:
		c.notef("kept the key in %s, because %s", h.KeyFile.Path, p.KeyKept)
	case p.KeyKept != "":
		c.notef("kept the key in %s, because %s. If it has leaked, --new-key overwrites it", h.KeyFile.Path, p.KeyKept)
	}

	c.write(h.CertFile, parts)
	c.noteShortLifetime(p, cas)
	if issued.Foreign {
		c.warnf("the certificate is from another CA, so this cluster cannot tell whether it was revoked; renewing it because of --force")
	}
	if issued.Bounded {
		c.notef("the new certificate is valid for less than was first requested, because %s", client.LongLifetimeRule)
	}
	return c
}

// isChainOf selects a certificate and its intermediate CAs.
func isChainOf(leaf *x509.Certificate, parts []part) func(part) bool {
	chain := []*x509.Certificate{leaf}
	intermediates := slices.DeleteFunc(above(chain, certificatesOf(parts)), isRoot)
	chain = append(chain, intermediates...)
	return func(p part) bool { return p.isAny(chain) }
}

// withKey replaces the first key of a file.
func withKey(parts []part, keyPEM []byte) []part {
	first := slices.IndexFunc(parts, part.isKey)
	isFirst := func(p part) bool { return first >= 0 && p.isKey() && bytes.Equal(p.text, parts[first].text) }
	return replace(parts, isFirst, keyPEM)
}

// updateCAFiles updates the holder's CA files. If it cannot, it warns: a shared or read-only CA file must not let
// the certificate expire.
func (c *Changes) updateCAFiles(p Plan, cas caUpdate) {
	h := p.Holding
	hasBeside := h.Beside != nil && cas.holdsOwnCA(split(h.Beside.Content))
	if hasBeside {
		c.updateCAFile(h.Beside, cas, cas.checkBeside(h.Beside))
	}

	// With other credentials, the file of --cacert is theirs.
	hasNamed := h.Named != nil && p.Asker == Holder
	if hasNamed {
		c.updateCAFile(h.Named, cas, cas.checkNamed(h.Named))
	}

	hasCAFile := hasBeside || hasNamed || h.bundlesCAs()
	if sameCA := bytes.Equal(h.Leaf.AuthorityKeyId, cas.leaves[1].AuthorityKeyId); hasCAFile || sameCA {
		return
	}
	reason := "there is no ca.pem beside it to update"
	if h.Beside != nil {
		reason = "the ca.pem beside it belongs to another CA, and was not changed"
	}
	c.warnMissingCAs(term.Escapef("%s is now from a new CA, but %s", h.CertFile.Path, reason), cas.current)
}

func (c *Changes) updateCAFile(f *File, cas caUpdate, obstacle error) {
	parts := split(f.Content)
	updated, changed := cas.apply(parts)
	missing := cas.missing(parts)

	switch {
	case !changed:
	case obstacle == nil:
		c.write(f, updated)
		c.notef("updated %s with the cluster's current CAs", f.Path)
		c.noteSeveralCAs(f, cas)
	case len(missing) > 0:
		c.warnMissingCAs(term.Escapef("the CA file %s was not updated: %s", f.Path, obstacle.Error()), missing)
	default:
		c.warnf("the CA file %s still has a retired CA, and was not updated: %s", f.Path, obstacle.Error())
	}
}

// write replaces a file, and never writes through a link: the owner of the directory could then make root's timer
// overwrite any file.
func (c *Changes) write(f *File, parts []part) {
	c.Writes = append(c.Writes, Write{f, join(parts)})

	switch {
	case f.Target != "":
		c.warnf("the symbolic link %s was replaced with a file, and its target was not updated.\n"+
			"If a program reads %s, configure it to read %s instead.", f.Path, f.Target, f.Path)
	case f.Shared:
		c.warnf("%s had other hard links, which keep the old content", f.Path)
	}
	if f.Target != "" && slices.ContainsFunc(split(f.Content), part.isKey) {
		c.warnf("the directories of %s no longer protect the key in %s: check who can read it", f.Target, f.Path)
	}
}

// noteSeveralCAs names the recipe for Java if a file gets more than one CA.
func (c *Changes) noteSeveralCAs(f *File, cas caUpdate) {
	if len(cas.current) > 1 {
		c.Messages = append(c.Messages, SeveralCAs(f.Path, len(cas.current)))
	}
}

// SeveralCAs returns the note for a file to which more than one CA was written.
func SeveralCAs(path string, n int) Message {
	return Message{Text: term.Escapef("%s has %d CAs, and clients must trust all of them. Java's keytool imports only the first: "+
		"to build a truststore, see docs/programs.md#java", path, n)}
}

// noteShortLifetime says how to replace a certificate that a CA's expiry has shortened, if it does not tell what
// was requested. Versions before 0.7.0 issued those.
func (c *Changes) noteShortLifetime(p Plan, cas caUpdate) {
	leaf := p.Holding.Leaf
	candidates := slices.Concat(cas.links, cas.current)
	if f := p.Holding.Beside; f != nil {
		candidates = append(candidates, certificatesOf(split(f.Content))...)
	}

	expiresWith := func(ca *x509.Certificate) bool { return ca.NotAfter.Equal(leaf.NotAfter) }
	shortened := slices.ContainsFunc(above(cas.leaves[:1], candidates), expiresWith)
	if !shortened || p.Request.Lifetime > actualLifetime(leaf) {
		return
	}

	command := []string{"conclave", "cert", "issue", "--profile", string(p.Request.Profile), "--cn", p.Request.CN}
	if len(p.Request.Hosts) > 0 {
		command = append(command, "--hosts", strings.Join(p.Request.Hosts, ","))
	}
	command = append(command, "--out", "DIR")
	c.warnf("the expiry of its CA had shortened %s, and renewals keep that lifetime of %v.\n"+
		"To get the full lifetime, issue a new certificate, and use it instead:\n  %s", p.Holding.CertFile.Path, p.Request.Lifetime, term.ShellJoin(command))
}

func actualLifetime(cert *x509.Certificate) time.Duration {
	return cert.NotAfter.Sub(cert.NotBefore) - certificate.Backdate
}

func (c *Changes) warnMissingCAs(problem string, cas []*x509.Certificate) {
	const advice = "The client may be locked out when an old CA is retired. Add the following to its CA file, and restart it:"
	c.Messages = append(c.Messages, Message{Warning: true, Text: problem + ".\n" + advice, CAs: cas})
}

func (c *Changes) notef(format string, args ...any) {
	c.Messages = append(c.Messages, Message{Text: term.Escapef(format, args...)})
}

func (c *Changes) warnf(format string, args ...any) {
	c.Messages = append(c.Messages, Message{Warning: true, Text: term.Escapef(format, args...)})
}
