package pki

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/localcert"
)

// planEviction returns an eviction, and its effects on certificates. It returns an error if the request keeps a
// certificate that cannot be kept, or if it is confirmed and would lock out its caller without the caller's consent.
func (r *Renewer) planEviction(view *ledger.View, req *pb.EvictRequest) (*pb.Eviction, *pb.EvictResponse, error) {
	e := &pb.Eviction{Host: r.hostOf(req.GetMember()), Aliases: r.aliases(view, req.GetMember()), Unidentified: r.unidentified(view)}
	resp := new(pb.EvictResponse)
	if err := r.checkAliases(view, req.GetMember(), e.GetAliases()); err != nil {
		return nil, nil, err
	}

	if e.GetHost().GetName() == "" {
		e.Host.Name = ledger.HostName(req.GetName())
	}
	if m, _ := view.Certified(req.GetMember()); len(m.GetSerial()) == 0 { // see checkUncertified
		if len(e.GetAliases()) == 0 {
			resp.Warnings = append(resp.Warnings, "this member never started in this cluster, so its host cannot be recognized, and its host key is not rejected. "+
				"If that host is in conclave member list under another ID, evict that member too")
		}
		for _, other := range r.clusterMembers().GetMembers() {
			if other.GetId() != req.GetMember() {
				e.Others = append(e.Others, r.hostOf(other.GetId()))
			}
		}
	}

	if len(view.LoginRules()) > 0 {
		resp.Warnings = append(resp.Warnings, "login rules stay in effect: check in conclave login-rule list that none was added or changed from that host. "+
			"Logins fail until their callers have the new ca.pem. Replace it again after cert ca retire: until then, that host can collect their tokens")
	}

	inventory := inventoryBySerial(view)
	var callerSerial string // stays empty if the caller presented no certificate, or the local one of this host
	if cert, err := x509.ParseCertificate(req.GetCaller()); err == nil && !localcert.Marked(r.o.DataDir, cert) {
		callerSerial = cert.SerialNumber.Text(16)
	}

	for _, serial := range req.GetKeep() {
		switch i := inventory[serial]; {
		case serial == callerSerial && i == nil: // see recordKeptCaller
		case i == nil:
			return nil, nil, fmt.Errorf("%w: --keep %s: the inventory has no certificate with this serial number; see conclave cert list", certificate.ErrRequest, serial)
		case i.GetMember() != 0, serial != callerSerial && len(i.GetSha256()) == 0, view.Revoked()[string(i.GetSerial())].GetAt() != 0:
			return nil, nil, fmt.Errorf("%w: --keep %s: this certificate cannot be kept, because it is revoked, belongs to a member, or was recorded without its hash", certificate.ErrRequest, serial)
		default:
			e.Keep = append(e.Keep, i.GetSerial())
		}
	}

	exposed := view.Exposed(e)
	if serial := inventory[callerSerial].GetSerial(); exposed[string(serial)] == ledger.HostUnknown && !req.GetRevokeOwn() {
		e.Keep = append(e.Keep, serial) // nothing links it to the host, and the operator holds it
		exposed = view.Exposed(e)
		resp.Warnings = append(resp.Warnings, fmt.Sprintf("your own certificate (serial %s) may come from that host, and stays valid only because this command uses it. "+
			"Unless you know that it does not, run the eviction with --revoke-own-certificate", callerSerial))
	}

	survives := func(i *pb.Issued) bool {
		return len(i.GetSha256()) > 0 && exposed[string(i.GetSerial())] == ledger.NotExposed
	}
	if !survives(inventory[callerSerial]) && !slices.Contains(req.GetKeep(), callerSerial) {
		resp.Own = callerSerial
	}
	if resp.GetOwn() != "" && req.GetConfirmed() && !req.GetRevokeOwn() {
		return nil, nil, fmt.Errorf("%w: the eviction would revoke the certificate of this request, serial %s: use a certificate issued on another host, or set --keep or --revoke-own-certificate", certificate.ErrRequest, callerSerial)
	}

	for _, c := range acceptedRecords(view, r.o.Now(), func(c *pb.Issued) bool { return c.GetMember() == 0 }) {
		switch i := inventory[c.GetSerial()]; {
		case survives(i), slices.Contains(req.GetKeep(), c.GetSerial()):
			resp.Renew = append(resp.Renew, c)
		case len(i.GetSha256()) == 0:
			resp.Ended = append(resp.Ended, c)
		default:
			resp.Revoked = append(resp.Revoked, c)
		}
	}
	return e, resp, nil
}

// recordKeptCaller adds the caller's certificate to the inventory if a confirmed request keeps it and
// no member has reported it. Only certificates in the inventory survive an eviction.
func (r *Renewer) recordKeptCaller(ctx context.Context, c Cluster, req *pb.EvictRequest) error {
	cert, _ := x509.ParseCertificate(req.GetCaller()) // nil if the caller presented none
	if cert == nil || !req.GetConfirmed() || !slices.Contains(req.GetKeep(), cert.SerialNumber.Text(16)) {
		return nil
	}
	g := r.current().signerOf(cert)
	if g == nil || c.Ledger().InInventory(cert.SerialNumber.Bytes(), cert.Raw) {
		return nil
	}
	if !r.Names(cert) {
		return fmt.Errorf("%w: --keep %x: this certificate was revoked, or its user was deleted", certificate.ErrRequest, cert.SerialNumber)
	}
	return r.proposeRecords(ctx, c, []*pb.Issued{record(cert, certificate.ProfileClient, g.generation, bySecret)})
}

// inventoryBySerial indexes the inventory by serial number, in the text form that requests use.
func inventoryBySerial(view *ledger.View) map[string]*pb.Issued {
	inventory := map[string]*pb.Issued{}
	for _, i := range view.Issued() {
		inventory[certificate.SerialText(i.GetSerial())] = i
	}
	return inventory
}
