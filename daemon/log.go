package daemon

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/internal/host/datadir"
	"github.com/conclave-kv/conclave/raftstore"
)

// introduce makes the initial members known to MemberName, and logs this member's URLs unless its
// flags have already specified them.
func (a *attempt) introduce(context.Context) error {
	id := a.host.ID
	a.process.initial.Store(&datadir.Identity{Members: slices.Clone(id.Members)})
	if given := a.host.Given; len(given.AdvertiseClientURLs) == 0 || len(given.AdvertisePeerURLs) == 0 {
		a.log.Info().Strs("client-urls", id.ClientURLs).Strs("peer-urls", id.PeerURLs).Msg("advertising URLs")
	}
	return nil
}

func (a *attempt) logLeaders() {
	var last raftstore.Leadership
	for {
		now, changed := a.node.Leadership()
		switch {
		case now.Leader != 0 && now != last:
			msg := "following a new leader"
			if now.Leader == a.host.ID.MemberID {
				msg = "this member became the leader"
			}
			a.log.Info().Str("leader", hex(now.Leader)).Uint64("term", now.Term).Msg(msg)
		case now.Leader == 0 && last.Leader != 0:
			a.log.Info().Str("previous-leader", hex(last.Leader)).Uint64("term", now.Term).Msg("no leader; writes wait for an election")
		}
		last = now

		select {
		case <-changed:
		case <-a.ctx.Done():
			return
		}
	}
}

// publishedName returns the name that a member has published, or "" if there is none or the database is not open.
func (a *attempt) publishedName(id uint64) string {
	if m := a.table.Load(); m != nil {
		e, _ := m.View().Members.Get(id)
		return e.Name
	}
	return ""
}

// nameOf returns a member's published name, or else its initial one.
func (a *attempt) nameOf(id uint64) string {
	return cmp.Or(a.publishedName(id), a.host.ID.InitialName(id))
}

func (a *attempt) memberLabel(id uint64) string {
	if name := a.nameOf(id); name != "" {
		return fmt.Sprintf("%s (%s)", name, hex(id))
	}
	return hex(id)
}
