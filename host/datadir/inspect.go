package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Inspect describes the data directory of a stopped member: its identity, log, term and vote, and the
// applied index of its state file. It holds the directory's lock meanwhile, and changes nothing else.
// walDir is --wal-dir, or "" for the default location.
func Inspect(path, walDir string) (*conclavepb.RaftReport, error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("--data-dir %q is not a directory; specify the member's data directory", path)
	}

	d, err := Open(path, walDir)
	if errors.Is(err, durable.ErrInUse) {
		return nil, fmt.Errorf("%w; query the running member with --endpoints instead", err)
	}
	if err != nil {
		return nil, err
	}
	defer d.Close() //nolint:errcheck // the lock ends with the process at the latest

	id, ok, err := d.Load()
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, fmt.Errorf("--data-dir %q contains no member: %s does not exist", path, d.identityPath())
	}

	d.findLog(id)
	if err := raftstore.CheckLogOwner(d.WAL, id.Instance, id.NewLog); err != nil {
		return nil, err
	}
	return d.Inspect(id)
}

// Inspect is like the package-level Inspect, but does not take the directory's lock.
func (d *Dir) Inspect(id Identity) (*conclavepb.RaftReport, error) {
	r, err := raftstore.Inspect(d.WAL)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		r = &conclavepb.RaftReport{Role: "stopped", Log: &conclavepb.RaftLog{}}
		r.Troubles = append(r.Troubles, fmt.Sprintf("the log in %s is missing", d.WAL))
	case err != nil:
		return nil, fmt.Errorf("--data-dir %q: %w", d.Path, err)
	}
	r.ClusterId = hex(id.ClusterID)
	r.MemberId = hex(id.MemberID)
	r.Name = id.Name
	return r, d.inspectState(r)
}

// inspectState adds the facts in the state file.
func (d *Dir) inspectState(r *conclavepb.RaftReport) error {
	state, err := fsm.Inspect(d.StatePath())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		r.Troubles = append(r.Troubles, fmt.Sprintf("the state file %s is missing; it is rebuilt from the log if the log is complete", d.StatePath()))
		return nil
	case errors.Is(err, fsm.ErrCorrupt), errors.Is(err, fsm.ErrNewerFormat):
		r.Troubles = append(r.Troubles, err.Error())
		return nil
	case err != nil:
		return fmt.Errorf("--data-dir %q: %w", d.Path, err)
	}

	r.StateIndex = state.Index
	r.StateTerm = state.Term
	r.CommitIndex = max(r.CommitIndex, state.Index)

	committed := raftstore.StoppedMembership(state.MembershipIndex, state.Membership)
	if r.Membership == nil {
		r.Membership = committed
	} else if r.Membership.Index > committed.Index {
		r.AgreedMembership = committed
	}
	if state.Index > max(r.Log.LastIndex, r.Log.StartIndex) {
		r.Troubles = append(r.Troubles, fmt.Sprintf("the state file is at entry %d, but the log ends at %d: the log was lost, or belongs to another member", state.Index, r.Log.LastIndex))
	}

	for _, m := range []*conclavepb.RaftMembership{r.Membership, r.AgreedMembership} {
		for _, s := range m.GetServers() {
			id, _ := strconv.ParseUint(s.Id, 16, 64) // raftstore has formatted it
			if e, ok := state.Members.Get(id); ok {
				s.Name = e.Name
			}
		}
	}
	return nil
}
