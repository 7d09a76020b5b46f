package daemon

import (
	"cmp"
	"crypto/x509"
	"slices"

	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
	"github.com/conclave-kv/conclave/pki/oldclients"
)

// loadOldClients reads the old flags of the client port, if the member may have any. serverHosts are those of the
// built-in server certificate.
func (sec *security) loadOldClients(serverHosts []string) error {
	if !sec.host.Config.AdoptCA && !sec.host.KeepsPlaintext() {
		return nil
	}
	if err := sec.orderCertificate(); err != nil {
		return err
	}
	files, err := sec.host.OldClientTLS()
	if err != nil {
		return err
	}
	sec.oldClients = sec.newOldClients(files, serverHosts)
	return nil
}

func (sec *security) newOldClients(files *filetls.TLS, serverHosts []string) *oldclients.Port {
	c := &sec.host.Config
	return oldclients.New(oldclients.Options{
		Member:         sec.host.ID.MemberID,
		Files:          files,
		TrustedCAFile:  c.ClientTLS.TrustedCAFile,
		ClientCertAuth: sec.host.UserConfig.ClientTLS.ClientCertAuth,
		AutoTLS:        config.SelfSigned(c.ClientTLS),
		ServerHosts:    serverHosts,
		ExtraHosts:     c.ServerCertHosts,
		ClientURLs:     slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs),
		AuxiliaryURLs:  slices.Concat(c.ListenMetricsURLs, c.ListenConsoleURLs),
		AdvertisedURLs: c.AdvertiseClientURLs,
		Now:            sec.host.Now,
	})
}

// withOldClients returns the settings of the built-in CA, with a client port that also serves any old clients.
func (sec *security) withOldClients(r *pki.Renewer) pki.Settings {
	if sec.oldClients == nil {
		return r
	}
	sec.oldClients.Use(r, host.WithSNI(r.ClientServer(), sec.sni))
	return sec.oldClients.Settings(r)
}

// oldAccess returns nil if the member serves no old clients.
func (sec *security) oldAccess() *conclavepb.OldAccess {
	if sec.oldClients == nil && sec.host.KeepsPlaintext() { // a new member learns of the adoption after its start
		return sec.newOldClients(nil, nil).Access()
	}
	if sec.oldClientsHeld.Load() && reopensAccess(sec.member.View().Ledger) {
		return nil // the port rejects old clients until the ledger has a record
	}
	return sec.oldClients.Access()
}

func (sec *security) oldClientReport() (clients []*conclavepb.OldClient, warnings []string) {
	if sec.oldClients == nil {
		return nil, nil
	}
	return sec.oldClients.Clients(), sec.oldClients.Warnings()
}

// certificateUser returns the function that finds users in clients' certificates, nil if the
// port requires none.
func (sec *security) certificateUser() func(*x509.Certificate) string {
	if sec.renewer == nil && !sec.host.Config.ClientTLS.ClientCertAuth {
		return nil
	}

	user := token.CertificateUser(cmp.Or(sec.host.Config.ClientCertUser, config.DefaultClientCertUser))
	if sec.renewer == nil {
		return user
	}

	return func(cert *x509.Certificate) string {
		if !sec.oldClients.IsBuiltIn(cert) {
			if sec.oldClients.OldCANamesUsers() {
				return user(cert)
			}
			return ""
		}

		if !sec.renewer.Names(cert) {
			return "" // it was issued to an earlier user with this name, or its login rule no longer applies
		}
		if certificate.IsLogin(cert) {
			return cert.Subject.CommonName // the user that its rule was checked for, whatever --client-cert-user says
		}
		return user(cert)
	}
}

// externalCertificate is api.Options.ExternalCertificate.
func (sec *security) externalCertificate(cert *x509.Certificate) bool {
	if sec.renewer == nil {
		return sec.host.Config.ClientTLS.ClientCertAuth
	}
	return !sec.oldClients.IsBuiltIn(cert) && sec.oldClients.OldCANamesUsers()
}

// retiredClientCAs is api.Options.RetiredCAs.
func (sec *security) retiredClientCAs() []*x509.Certificate {
	if sec.renewer == nil {
		return nil
	}
	_, retired := sec.renewer.ClientIssuers()
	return retired
}
