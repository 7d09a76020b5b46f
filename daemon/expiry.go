package daemon

import (
	"crypto/x509"
	"maps"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/pki/certificate"
)

const (
	// expiryCheckInterval is the time between checks for certificates that expire soon.
	expiryCheckInterval = time.Minute
	// expiryLogInterval is the minimum time between two log lines about the same certificate.
	expiryLogInterval = 24 * time.Hour
)

// certificatesInUse returns the certificates and CAs whose expiry matters.
func (sec *security) certificatesInUse() []*x509.Certificate {
	if settings := sec.activeSettings(); settings != nil {
		return settings.InUse()
	}
	return nil
}

// watchExpiry warns about this member's certificates and CAs that have a third of their lifetime or less left,
// and logs the notices about the CAs, until the attempt ends.
func (sec *security) watchExpiry() {
	if sec.settings == nil {
		return
	}

	now := sec.host.Now
	sec.wg.Go(func() {
		logged := make(map[string]time.Time) // by serial number or code
		ticker := time.Tick(expiryCheckInterval)
		for {
			maps.DeleteFunc(logged, func(_ string, at time.Time) bool { return now().Sub(at) >= expiryLogInterval })
			for _, cert := range sec.certificatesInUse() {
				serial := cert.SerialNumber.Text(16)
				if _, recentlyLogged := logged[serial]; recentlyLogged || !certificate.ExpiresSoon(cert, now()) {
					continue
				}
				logged[serial] = now()
				sec.log.Warn().Str("cn", cert.Subject.CommonName).Str("serial", serial).Bool("ca", cert.IsCA).Time("not-after", cert.NotAfter).
					Msg("a certificate used by this member expires soon and has not been renewed")
			}

			for _, n := range sec.caNotices() {
				if _, recentlyLogged := logged[n.Code]; !recentlyLogged {
					logged[n.Code] = now()
					sec.log.Warn().Str("reason", n.Code).Msg(n.Message)
				}
			}

			select {
			case <-sec.ctx.Done():
				return
			case <-ticker:
			}
		}
	})
}

// expiryCollector exports the expiry of this member's certificates and CAs, for alerts about missed renewals.
type expiryCollector struct{ *security }

var certificateExpiryDesc = prometheus.NewDesc("conclave_certificate_expiration_timestamp_seconds",
	"Unix time at which this member's certificate on the peer or client port expires.", []string{"port"}, nil)

var caExpiryDesc = prometheus.NewDesc("conclave_ca_expiration_timestamp_seconds",
	"Unix time at which the last CA trusted on the peer or client port expires.", []string{"port"}, nil)

func (c expiryCollector) Describe(out chan<- *prometheus.Desc) {
	out <- certificateExpiryDesc
	out <- caExpiryDesc
	out <- servingCADesc
	out <- rotationDesc
	out <- secretExpiryDesc
}

func (c expiryCollector) Collect(out chan<- prometheus.Metric) {
	c.collectCalendar(out)

	settings := c.activeSettings()
	if settings == nil {
		return
	}

	emit := func(desc *prometheus.Desc, peer, client time.Time) {
		for port, notAfter := range map[string]time.Time{"peer": peer, "client": client} {
			if !notAfter.IsZero() {
				out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(notAfter.Unix()), port)
			}
		}
	}

	peer, client := settings.Expiry()
	emit(certificateExpiryDesc, peer, client)
	peer, client = settings.CAExpiry()
	emit(caExpiryDesc, peer, client)
}
