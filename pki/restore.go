package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/internal/renewals"
	"github.com/conclave-kv/conclave/pki/internal/wording"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/vault"
)

// Seed writes the CAs and the revocations of a restored state to the data directory of a
// new member. The member then issues its certificates with any key that opens the CAs, and needs no
// admission certificate.
func Seed(dataDir string, member uint64, view *ledger.View) error {
	known, err := parseTrust(view.Trust())
	if err != nil {
		return err
	}
	if err := saveMirror(dataDir, member, view.Trust(), known); err != nil {
		return err
	}
	return saveRevocations(dataDir, view, new(renewals.Saver))
}

// RevokedBy returns the certificates that a file from `conclave cert crl` revokes, and the time
// at which its oldest list was signed. Every list must be signed by a CA of the view. An expired
// list is accepted, because its entries remain true.
func RevokedBy(content []byte, view *ledger.View) (list []*pb.Revoked, signed time.Time, err error) {
	known, err := parseTrust(view.Trust())
	if err != nil {
		return nil, signed, err
	}
	blocks, err := pemfile.Blocks(content)
	if err != nil {
		return nil, signed, err
	}

	var signers []*x509.Certificate
	for i, block := range blocks {
		crl, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return nil, signed, fmt.Errorf("block %d of %d is not a certificate revocation list", i+1, len(blocks))
		}
		ca := crlSigner(crl, known)
		if ca == nil {
			return nil, signed, fmt.Errorf("the list of %.100q is not signed by a CA of the snapshot: it is damaged, belongs to another cluster, or the CAs were replaced after the backup. "+
				"Pass a newer data directory or snapshot as --revocations-from, or restore without --keep-cas", crl.Issuer.CommonName)
		}

		signers = append(signers, ca)
		if signed.IsZero() || crl.ThisUpdate.Before(signed) {
			signed = crl.ThisUpdate
		}

		for _, e := range crl.RevokedCertificateEntries {
			r := &pb.Revoked{Serial: e.SerialNumber.Bytes(), NotAfter: ca.NotAfter.Unix(), At: e.RevocationTime.Unix(), Nameless: e.ReasonCode == reasonAffiliationChanged}
			if issued := view.Record(r.GetSerial()); issued != nil {
				r.NotAfter = issued.GetNotAfter()
			}
			list = append(list, r)
		}
	}

	for _, ca := range clientCAs(known) {
		if !slices.ContainsFunc(signers, ca.Equal) {
			return nil, signed, fmt.Errorf("the file has no list of %.100q, which the snapshot trusts: it is incomplete, or that CA was created after the list or retired after the backup. "+
				"Pass a newer data directory or snapshot as --revocations-from, or restore without --keep-cas", ca.Subject.CommonName)
		}
	}
	return list, signed, nil
}

// crlSigner returns the CA that signed a revocation list, nil if none of the known ones did.
func crlSigner(crl *x509.RevocationList, known []*roots) *x509.Certificate {
	for _, g := range known {
		for _, ca := range []*x509.Certificate{g.clientCA, g.peer} {
			if crl.CheckSignatureFrom(ca) == nil {
				return ca
			}
		}
	}
	return nil
}

// lockedError says which keys this member has tried on the keys of the CAs, and which would open them.
func (r *Renewer) lockedError(t *pb.Trust) error {
	var tried []string
	if r.o.Secret != nil {
		tried = append(tried, "--cluster-secret-file "+r.o.SecretFile)
	}
	if host := r.host.Load(); host != nil {
		tried = append(tried, "--host-key-file "+host.Path())
	}
	if r.o.Recovery != nil {
		tried = append(tried, "--recovery-key-file ("+r.o.Recovery.Recipient()+")")
	}

	cause := "it has no cluster secret, host key or recovery key"
	if len(tried) > 0 {
		cause = "they are not encrypted to " + strings.Join(tried, " or ")
	}

	return wording.Refuse(errors.Join(vault.ErrSecretFile, vault.ErrLocked),
		"this member has no certificates and cannot decrypt the CA keys in --data-dir %s: %s. Start it with %s. "+
			"If you have no such key and this directory was restored, restore again without --keep-cas; if the cluster is running, run `conclave member readmit NAME` there, run `conclave reset` here, and start with --initial-cluster-state existing",
		r.o.DataDir, cause, strings.Join(openerNames(t), ", or "))
}

// openerNames describes the keys that open the keys of the CAs.
func openerNames(t *pb.Trust) []string {
	var names, hosts []string
	if t.GetVault() == nil {
		return []string{"the original --cluster-secret-file of the cluster"}
	}

	for _, o := range t.GetVault().GetOpeners() {
		switch {
		case o.GetSecret():
			names = append(names, "the --cluster-secret-file that was current from "+time.Unix(t.GetAdmission().GetSince(), 0).UTC().Format(time.RFC3339))
		case o.GetRecovery() != 0:
			names = append(names, "the --recovery-key-file with the public key "+o.GetRecipient())
		default:
			hosts = append(hosts, fmt.Sprintf("%x", o.GetMember()))
		}
	}

	if len(hosts) > 0 {
		names = append(names, "the --host-key-file of one of the members "+strings.Join(hosts, ", "))
	}
	return names
}
