package diagnosis

import (
	"context"
	"slices"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/printing"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// maxNamedCertificates bounds the warnings about single certificates.
const maxNamedCertificates = 10

// addOverdueCertificates names the certificates that need attention, if the caller may list them.
func addOverdueCertificates(ctx context.Context, cl *clientv3.Client, status *conclavepb.ClusterStatus) {
	summary := slices.IndexFunc(status.GetDetails(), func(d *conclavepb.StatusDetail) bool {
		return d.GetCondition().GetCode() == string(health.ClientCertificatesOverdue.Code)
	})
	if summary < 0 {
		return
	}

	list, err := conclavepb.NewPKIClient(cl.ActiveConnection()).List(ctx, &conclavepb.ListRequest{NeedsAttention: true})
	if err != nil {
		return // the summary says who can list them
	}

	var details []*conclavepb.StatusDetail
	for _, r := range list.GetCertificates()[:min(len(list.GetCertificates()), maxNamedCertificates)] {
		c := overdueCondition(r, time.Now())
		details = append(details, &conclavepb.StatusDetail{
			Name: "warning", Label: "Warning", State: doctor.Warning, Text: c.Error(), Condition: c.Proto(),
		})
	}
	status.Details = slices.Insert(status.Details, summary+1, details...)
}

func overdueCondition(r *conclavepb.CertificateRecord, now time.Time) health.Condition {
	expired := r.GetNotAfter() <= now.Unix()
	args := health.Args{
		"user":   strconv.Quote(r.GetSubject()),
		"serial": r.GetSerial(),
		"time":   printing.Time(time.Unix(r.GetNotAfter(), 0)),
	}

	switch {
	case expired:
		return health.ClientCertificateLapsed.New(args)
	case r.GetRenewed():
		return health.ClientCertificateNotReloaded.New(args)
	case r.GetLoginRule() != "":
		return health.ClientLoginExpiring.New(args)
	}
	return health.ClientCertificateNotRenewed.New(args)
}
