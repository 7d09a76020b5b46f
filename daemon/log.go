package daemon

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/raftstore"
)

// recordInitialMembers makes the initial members known to MemberName, and logs this member's URLs unless its
// flags have already specified them.
func (a *attempt) recordInitialMembers(context.Context) error {
	id := a.host.ID
	a.process.initial.Store(&datadir.Identity{Members: slices.Clone(id.Members)})
	if flags := a.host.UserConfig; len(flags.AdvertiseClientURLs) == 0 || len(flags.AdvertisePeerURLs) == 0 {
		a.log.Info().Strs("client-urls", id.ClientURLs).Strs("peer-urls", id.PeerURLs).Msg("advertising URLs")
	}
	return nil
}

func (a *attempt) logLeaders() {
	var last raftstore.Leadership
	for {
		current, changed := a.node.Leadership()
		switch {
		case current.Leader != 0 && current != last:
			msg := "following a new leader"
			if current.Leader == a.host.ID.MemberID {
				msg = "this member became the leader"
			}
			a.log.Info().Func(logging.Member("leader", current.Leader)).Uint64("term", current.Term).Msg(msg)
		case current.Leader == 0 && last.Leader != 0:
			a.log.Info().Func(logging.Member("previous-leader", last.Leader)).Uint64("term", current.Term).Msg("no leader; writes wait for an election")
		}
		last = current

		select {
		case <-changed:
		case <-a.ctx.Done():
			return
		}
	}
}

// publishedName returns the name that a member has published, or "" if there is none or the database is not open.
func (a *attempt) publishedName(id uint64) string {
	if m := a.openedMachine.Load(); m != nil {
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
