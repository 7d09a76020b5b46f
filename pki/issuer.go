package pki

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/problem"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// The errors of an Issuer, besides ErrRequest and the errors of Cluster.Propose.
var (
	// ErrNoIssuer: this member cannot sign, for instance because the cluster has no CAs yet, or because no
	// key on this host decrypts the CA keys.
	ErrNoIssuer = errors.New("this member cannot issue certificates")
	// ErrPeerProfile: certificates of members are not issued over the client port.
	ErrPeerProfile = errors.New("peer certificates are not issued over the client port: use --cluster-secret-file with --data-dir on a member's host")
)

// maxClientLifetime bounds the lifetime of certificates issued over the client port.
const maxClientLifetime = 10 * 365 * 24 * time.Hour

// Issuer is the certificate service of a member. It does not authorize its callers: package api does.
// It must never be reachable over plaintext.
type Issuer struct{ r *Renewer }

// Issuer returns the certificate service on this member's CAs.
func (r *Renewer) Issuer() *Issuer { return &Issuer{r: r} }

// maxPerCaller limits the valid certificates that one user may request. It is far below the capacity of the
// inventory, so that one user cannot fill it.
const maxPerCaller = 10000

// Issue signs a certificate, and records it in the replicated inventory before it returns it.
// Errors wrap ErrRequest, ErrPeerProfile or ErrNoIssuer, or are those of Cluster.Propose.
func (i *Issuer) Issue(ctx context.Context, by ledger.Caller, req *pb.IssueRequest) (*pb.IssueResponse, error) {
	profile, err := certificate.ParseProfile(req.GetProfile())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", certificate.ErrRequest, err)
	}
	if profile == certificate.ProfilePeer {
		return nil, ErrPeerProfile
	}
	// Compared in seconds, because the conversion to a duration could overflow.
	if s := req.GetLifetimeSeconds(); s < 0 || s > int64(maxClientLifetime/time.Second) {
		err := fmt.Errorf("%w: --lifetime of %d seconds: use 1 to %d", certificate.ErrRequest, s, int64(maxClientLifetime/time.Second))
		return nil, problem.BadLifetime.Mark(err)
	}

	by.Replaces = req.GetReplaces()
	return i.signAndRecord(ctx, certificate.Request{
		Profile: profile, CN: req.GetCn(), Login: by.Rule != nil, Hosts: req.GetHosts(), CSR: req.GetCsr(),
		Lifetime: time.Duration(req.GetLifetimeSeconds()) * time.Second, Now: i.r.o.Now(),
	}, by)
}

// signAndRecord signs a client or server certificate for the caller by, and records it in the inventory.
// If the CAs are rotated meanwhile, it starts again: a request that arrives after a rotation must not
// get a certificate from the old CAs.
func (i *Issuer) signAndRecord(ctx context.Context, r certificate.Request, by ledger.Caller) (*pb.IssueResponse, error) {
	for tries := 1; ; tries++ {
		ring, cluster, err := i.r.signingRing()
		if err != nil {
			return nil, err
		}
		resp, err := i.signWith(ctx, ring, *cluster, r, by)
		if newest, _ := (*cluster).Ledger().Generation(); err != nil || newest.GetNumber() == ring.roots.generation || tries == maxChangeAttempts {
			return resp, err
		}
	}
}

// signingRing returns the newest CAs that this member knows, with their keys.
func (r *Renewer) signingRing() (*keyring, *Cluster, error) {
	cluster := r.cluster.Load()
	if cluster != nil {
		if t := (*cluster).Ledger().Trust(); t != nil {
			if err := r.adopt(t); err != nil {
				return nil, nil, err
			}
		}
	}

	ring := r.ring.Load()
	if ring.cas == nil || cluster == nil {
		return nil, nil, fmt.Errorf("%w: it cannot open the keys of the CAs, or the cluster has just formed; ask another member", ErrNoIssuer)
	}
	return ring, cluster, nil
}

func (i *Issuer) signWith(ctx context.Context, ring *keyring, c Cluster, r certificate.Request, by ledger.Caller) (*pb.IssueResponse, error) {
	if len(by.Within) > 0 && r.Profile == certificate.ProfileServer {
		if err := i.r.checkReserved(by, r); err != nil {
			return nil, err
		}
	}
	if by.Limited {
		if err := c.Ledger().CheckShare(truncateName(by.Name), r.Now.Unix()); err != nil {
			return nil, err
		}
	}

	ca := ring.cas.signing(r.Now)
	cert, err := ca.Issue(r)
	if err != nil {
		return nil, err
	}
	chain, err := ca.Chain(cert, r.Profile)
	if err != nil {
		return nil, err
	}

	issued := i.r.signedRecord(c, cert, r.Profile, ring.signerOf(cert).generation, by)
	if err := addToInventory(ctx, c, issued, by, r.Now.Unix()); err != nil {
		return nil, err // never return a certificate that is not in the inventory
	}

	i.r.o.Log.Info().Str("profile", string(r.Profile)).Str("subject", cert.Subject.CommonName).Str("serial", cert.SerialNumber.Text(16)).
		Time("not-after", cert.NotAfter).Str("by", by.Name).Msg("issued a certificate")
	return &pb.IssueResponse{
		CertificatePem: certificate.EncodeCertificates(chain...), CaPem: bundle(ring.known, i.r.externalCAs()),
		Serial: cert.SerialNumber.Text(16), NotAfter: cert.NotAfter.Unix(), TrustDomain: i.r.trustDomain,
	}, nil
}

// addToInventory records a certificate, subject to the caller's quotas.
func addToInventory(ctx context.Context, c Cluster, i *pb.Issued, by ledger.Caller, now int64) error {
	submit := func(cmd []byte) error {
		err := c.Propose(ctx, cmd)
		if err == nil || errors.Is(err, ledger.ErrRejected) { // a rejection needs no further context
			return err
		}
		return fmt.Errorf("enter the certificate into the inventory: %w", err)
	}

	if by.Rule == nil {
		cmd, err := ledger.RecordWithin([]*pb.Issued{i}, by.Within, maxPerCaller, now)
		if err != nil {
			return err
		}
		return submit(cmd)
	}

	i.Login = by.Login
	cmd, err := ledger.RecordLogin(i, by.Rule, now)
	if err != nil {
		return err
	}
	return submit(cmd)
}

// maxCallerName limits the length of a caller's name in the inventory, in bytes.
const maxCallerName = 256

func truncateName(name string) string {
	return strings.ToValidUTF8(name[:min(len(name), maxCallerName)], "")
}

// checkReserved rejects a server certificate with which the caller could impersonate a member.
func (r *Renewer) checkReserved(by ledger.Caller, req certificate.Request) error {
	hosts, err := certificate.CleanHosts(req.Hosts)
	if err != nil {
		return fmt.Errorf("%w: %w", certificate.ErrRequest, err)
	}
	// Some clients compare the common name if the other names are only addresses.
	for _, host := range append(hosts, strings.ToLower(req.CN)) {
		if slices.ContainsFunc(slices.Concat(by.Reserved, r.o.ServerHosts, r.o.PeerHosts), func(memberHost string) bool { return sameHost(memberHost, host) }) {
			return fmt.Errorf("%w: clients know a member by the name %q: only root may have a certificate of it issued", certificate.ErrRequest, host)
		}
	}
	return nil
}

// sameHost reports whether a name of a member, perhaps a wildcard such as *.example.com, matches
// a host.
func sameHost(memberHost, host string) bool {
	memberHost, err := certificate.CleanHost(memberHost)
	_, domain, _ := strings.Cut(host, ".")
	return err == nil && (memberHost == host || memberHost == "*."+domain)
}
