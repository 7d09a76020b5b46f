package daemon

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/adoption"
)

// startAdoptionService starts the service on every member, because one without --adopt-ca must report that.
func (sec *security) startAdoptionService() {
	sec.adoption = adoption.New(sec.host.ID.MemberID, adoptionHost{sec}, sec.mesh)
}

// hasAdoption reports whether an adoption has begun or finished. An http client URL can outlast --adopt-ca.
func (sec *security) hasAdoption() bool {
	return sec.renewer != nil && (sec.host.Config.AdoptCA || sec.adopted())
}

// adopted reports whether the cluster has adopted the built-in CA while it was running.
func (sec *security) adopted() bool {
	return sec.renewer != nil && sec.member.View().Ledger.Trust().Adoption() != nil
}

// adoptionHost gives package adoption access to this member.
type adoptionHost struct{ *security }

func (h adoptionHost) Ready() bool                            { return h.isReady() }
func (h adoptionHost) Phase() conclavepb.MemberAdoption_Phase { return h.phase() }
func (h adoptionHost) CloseOldPeers() error                   { return h.closeOldPeers() }

func (h adoptionHost) Describe() *conclavepb.MemberAdoption {
	r := new(conclavepb.MemberAdoption)
	if h.renewer != nil {
		r.TrustDomain = h.renewer.TrustDomain()
		r.OldAccess = proto.CloneOf(h.oldAccess())
		r.OldClients, r.Warnings = h.oldClientReport()
		r.Warnings = append(r.Warnings, h.host.AdoptionWarnings()...)
	}
	return r
}

func (h adoptionHost) Cluster() adoption.Cluster {
	view := h.member.View()
	c := adoption.Cluster{Leader: h.member.Leader()}
	for _, m := range view.Members.All() {
		_, certified := view.Ledger.Certified(m.ID)
		c.Members = append(c.Members, adoption.Member{
			ID: m.ID, Name: cmp.Or(m.Name, hex(m.ID)), Migrated: certified && config.AllSecure(m.PeerURLs),
		})
	}
	return c
}

func (h adoptionHost) Sync(ctx context.Context) error {
	if err := h.member.AwaitLevel(ctx); err != nil {
		return err
	}
	_, err := h.member.MemberList(ctx, true)
	return err
}

func (h adoptionHost) Unseal(purpose string, sealed []byte) ([]byte, error) {
	return h.renewer.Unseal(purpose, sealed)
}

func (h adoptionHost) CreateCAs(ctx context.Context, old []*conclavepb.OldAccess) error {
	return h.renewer.CreateCAs(ctx, old)
}
