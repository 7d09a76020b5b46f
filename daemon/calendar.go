package daemon

import (
	"errors"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/notice"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/calendar"
)

// caCalendar returns the dates of the built-in CAs, if the cluster has any.
func (sec *security) caCalendar() (calendar.Calendar, bool) {
	if sec.renewer == nil {
		return calendar.Calendar{}, false
	}
	return sec.renewer.Calendar()
}

// caNotices announces the expiry of the CAs in use.
func (sec *security) caNotices() []*notice.Notice {
	dates, builtIn := sec.caCalendar()
	if !builtIn {
		return notice.CAFiles(sec.certificatesInUse(), sec.host.Now())
	}

	c := sec.host.Config
	cas := notice.CAs{Calendar: dates, DataDir: absolutePath(sec.host.Dir.Path)}
	if sec.hostKeyOpensCAs() { // unlike the secret file, it cannot be stale
		cas.KeyFlag = "--host-key-file"
		cas.KeyFile = absolutePath(config.HostKeyFile(c))
	} else {
		cas.KeyFlag = "--cluster-secret-file"
		cas.KeyFile = absolutePath(c.ClusterSecretFile)
	}
	return cas.Notices(sec.host.Now())
}

func (sec *security) hostKeyOpensCAs() bool {
	view := sec.machine.View().Ledger
	self, _ := view.Certified(sec.host.ID.MemberID)
	for _, opener := range view.Trust().GetVault().GetOpeners() {
		if opener.GetRecipient() == self.GetHostKey() {
			return true
		}
	}
	return false
}

// absolutePath returns a path for a command that runs in another directory, or a placeholder if there is none.
func absolutePath(path string) string {
	absolute, err := filepath.Abs(path)
	if path == "" || err != nil {
		return "PATH"
	}
	return absolute
}

// auditRotation records a rotation that a command on this host has requested, like one from a client.
func (sec *security) auditRotation(rotate func() error) error {
	if !sec.audit.Records(audit.Denied) {
		return rotate()
	}

	record := &audit.Record{
		Time: time.Now(), Proof: audit.NoProof, Method: conclavepb.PKI_RotateCA_FullMethodName, Decision: audit.Allowed, Code: "OK",
		Target: audit.Target{Facts: []audit.Fact{{Name: "reason", Value: "requested on this host, with a key that decrypts the CA keys"}}},
	}
	if err := sec.audit.Admit(sec.ctx, record); err != nil {
		return err
	}

	err := rotate()
	record.Latency = time.Since(record.Time)
	if err != nil {
		record.Decision = audit.Failed
		record.Code = "FailedPrecondition"
		record.Error = err.Error()
	}
	if errors.Is(err, pki.ErrOutcomeUnknown) {
		record.Code = "Unavailable" // as for a client's request that times out; a search reports it as uncertain
	}

	sec.audit.Add(record)
	return err
}

var (
	servingCADesc = prometheus.NewDesc("conclave_serving_ca_expiration_timestamp_seconds",
		"Unix time at which the built-in CA that signs this member's client port expires, or a CA above it.", nil, nil)
	rotationDesc = prometheus.NewDesc("conclave_ca_rotation_start_timestamp_seconds",
		"Unix time at which the oldest CA that is not retired was replaced. Absent unless a rotation is unfinished.", nil, nil)
	secretExpiryDesc = prometheus.NewDesc("conclave_cluster_secret_expiration_timestamp_seconds",
		"Unix time at which the CA in the cluster secret expires. Absent without a secret.", nil, nil)
)

// collectCalendar exports the dates of the built-in CAs.
func (sec *security) collectCalendar(out chan<- prometheus.Metric) {
	dates, builtIn := sec.caCalendar()
	if !builtIn {
		return
	}
	emit := func(desc *prometheus.Desc, t time.Time) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(t.Unix()))
	}

	emit(servingCADesc, dates.Serving(sec.host.Now()).NotAfter)
	if len(dates.Clients) > 1 {
		emit(rotationDesc, dates.Clients[1].Created)
	}
	if !dates.SecretExpiry.IsZero() {
		emit(secretExpiryDesc, dates.SecretExpiry)
	}
}
