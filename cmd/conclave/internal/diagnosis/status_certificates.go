package diagnosis

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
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
		if c.Code == health.ClientCertificateNotRenewed.Code && !canRenew(ctx, cl, r) {
			replace := problem.Do("its holder cannot renew it, so issue another, and install it on the client's host")
			c.Remedies = slices.Concat([]problem.Remedy{replace.Run(client.ReplacementArgs(r.GetSubject(), lifetimeOf(r))...)}, c.Remedies[1:])
		}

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

// canRenew reports whether the holder of a certificate may renew it. It is true if that is unknown.
func canRenew(ctx context.Context, cl *clientv3.Client, r *conclavepb.CertificateRecord) bool {
	if state, err := cl.AuthStatus(ctx); err != nil || !state.Enabled {
		return true
	}

	grants, err := client.GrantsOf(ctx, cl, r.GetSubject())
	if err != nil {
		return !errors.Is(err, rpctypes.ErrUserNotFound)
	}

	request := &conclavepb.IssueRequest{Profile: r.GetProfile(), Cn: r.GetSubject()}
	allows := func(right string) bool { return right == auth.Renew || auth.Covers(right, request) }
	withinLimit := lifetimeOf(r) <= certificate.ClientLifetime+time.Hour // the time of issue is rounded
	return grants.Root || (withinLimit && slices.ContainsFunc(grants.Rights, allows))
}

// lifetimeOf returns 0 if the time of issue is unknown.
func lifetimeOf(r *conclavepb.CertificateRecord) time.Duration {
	if r.GetIssued() == 0 {
		return 0
	}
	return time.Duration(r.GetNotAfter()-r.GetIssued()) * time.Second
}
