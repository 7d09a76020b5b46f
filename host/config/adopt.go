package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// AdoptAdvice says how a running cluster gets the built-in CA.
const AdoptAdvice = `restart one member at a time with --adopt-ca and the cluster secret beside its present flags, ` +
	`then run "conclave cert ca adopt" (see "Secure a running cluster")`

// EmptyHostAdvice is for a host without data, which cannot join with --adopt-ca while the adoption is pending.
const EmptyHostAdvice = `if "conclave cert ca adopt" has not run yet, start this empty host once with only the old flags, ` +
	`and then add --adopt-ca and the secret`

// secretConflict returns the remedy for settings that conflict with a cluster secret. A member that depends on the
// built-in CA must keep the secret, so it gets withCA.
func (c Config) secretConflict(withCA, withoutCA string) string {
	if c.stage >= OldPeersClosed || c.hasPKI() {
		return withCA + ", and keep the secret. After an adoption, you can instead keep the old flags together with --adopt-ca"
	}
	return withoutCA + ". To move a running cluster to the built-in CA, " + AdoptAdvice
}

// KeepPeerFlags is the remedy for a member whose peer settings change too early in an adoption.
const KeepPeerFlags = `with --adopt-ca, keep the member's previous peer URLs and peer certificate flags ` +
	`until "conclave cert ca adopt" has succeeded`

// A Stage says how far the member in a data directory is in the adoption of the built-in CA.
type Stage int

const (
	// NoAdoption means that the settings alone decide, as for a new member or one that began with the built-in CA.
	NoAdoption Stage = iota
	// WithoutCA means that the member is given a secret, but has run without the built-in CA.
	WithoutCA
	// OldPeersClosed means that it accepts only the built-in CA from its peers, but has no copy of the CAs yet.
	OldPeersClosed
	// Adopted means that it also has that copy.
	Adopted
)

// AtStage returns the settings that apply at a stage. With --adopt-ca, a member that no longer needs its old peer
// transport ignores its peer certificate flags, and reads http in peer URLs as https.
func AtStage(c Config, stage Stage) Config {
	c.stage = stage
	if !c.AdoptCA || AdoptionPending(c) {
		return c
	}
	c.PeerTLS = TLSFiles{}
	c.ListenPeerURLs = c.ListenPeerURLs.secured()
	c.AdvertisePeerURLs = c.AdvertisePeerURLs.secured()
	c.InitialCluster = secureSchemes.Replace(c.InitialCluster)
	return c
}

// StageOf returns the stage that AtStage has set.
func StageOf(c Config) Stage { return c.stage }

// AdoptionPending reports whether the member starts with its old peer transport beside that of the built-in CA.
func AdoptionPending(c Config) bool { return c.AdoptCA && c.stage == WithoutCA }

// HasOldPeerFlags reports whether c has peer certificates or plaintext peer URLs.
func HasOldPeerFlags(c Config) bool {
	_, plain := FirstPlain(slices.Concat(c.ListenPeerURLs, c.AdvertisePeerURLs))
	return plain || c.PeerTLS.Given()
}

// builtInForPeers reports whether the built-in CA decides the scheme of peer URLs.
func (c Config) builtInForPeers() bool { return c.BuiltInCA() && !AdoptionPending(c) }

// builtInForClients reports whether it decides the scheme of default client URLs, on which old clients depend.
func (c Config) builtInForClients() bool {
	servesOldClients := c.AdoptCA && c.stage != NoAdoption
	return c.BuiltInCA() && !servesOldClients
}

// builtInVerifiesClients reports whether --client-cert-auth needs no CA file beside the old certificate flags.
func (c Config) builtInVerifiesClients() bool {
	hasCAs := c.stage == Adopted || c.stage == NoAdoption
	return c.AdoptCA && (hasCAs || !c.ClientTLS.Given())
}

func (c Config) validateAdoption() error {
	if !c.AdoptCA {
		return nil
	}
	unfinished := c.stage == WithoutCA || c.stage == OldPeersClosed
	switch {
	case !c.BuiltInCA(), unfinished && c.ClusterSecretFile == "":
		return fmt.Errorf(`--adopt-ca requires the cluster secret: copy it from a member that has one; if none has, generate one with "conclave cluster-secret new", `+
			"and copy it to %s on every member, or set --cluster-secret-file", DefaultClusterSecretFile)
	case unfinished && c.Autopilot:
		return errors.New(`--autopilot cannot add hosts during an adoption: ` +
			`remove it until "conclave cert ca adopt" has succeeded`)
	}
	return nil
}

var secureSchemes = strings.NewReplacer("http://", "https://", "unix:/", "unixs:/")

// SecureURL returns the form of a URL that requires TLS.
func SecureURL(u string) string {
	if IsSecure(u) {
		return u
	}
	return strings.Replace(u, "://", "s://", 1)
}

// SecureURLs applies SecureURL to a list, and drops the duplicates that result.
func SecureURLs(urls []string) (out []string) {
	for _, u := range urls {
		if u = SecureURL(u); !slices.Contains(out, u) {
			out = append(out, u)
		}
	}
	return out
}

func (u URLs) secured() URLs {
	out := slices.Clone(u)
	for i := range out {
		if !IsSecure(out[i].String()) {
			out[i].Scheme += "s"
		}
	}
	return out
}
