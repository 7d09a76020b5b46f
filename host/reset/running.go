package reset

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func inUse(path string) error {
	return fmt.Errorf("cannot change %q: it is %w; stop the member first", path, durable.ErrInUse)
}

// checkStopped finds the processes that the lock of the data directory does not exclude: etcd, and a member of
// another data directory that uses this log.
func checkStopped(d *datadir.Dir) error {
	switch {
	case isLocked(d.StatePath()):
		return inUse(d.StatePath())
	case d.ExternalLog() != "" && hasOpenSegment(d.ExternalLog()):
		return inUse(d.WAL)
	}
	return nil
}

// isLocked reports whether a process has opened a bbolt file for writing.
func isLocked(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer durable.CloseLocked(f) //nolint:errcheck // it was only read
	return errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

// hasOpenSegment reports whether a process uses the log in dir. A log has no lock, so this works only on Linux, and
// only for the processes that this one may inspect.
func hasOpenSegment(dir string) bool {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return false
	}
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is valid
	return slices.ContainsFunc(descriptors, func(descriptor string) bool {
		path, _ := os.Readlink(descriptor) // it may have been closed
		if filepath.Dir(path) != dir || filepath.Ext(path) != ".wal" {
			return false
		}
		opened, _ := os.Stat(descriptor) // in a container, the same path is another file
		local, _ := os.Stat(path)
		return os.SameFile(opened, local)
	})
}

// peersHaveQuorum reports whether the member's cluster has a leader that a majority of the voters follows, not
// counting the member itself.
func peersHaveQuorum(members []doctor.Member, id datadir.Identity) bool {
	others := map[string]*conclavepb.RaftReport{}
	for _, m := range members {
		cluster, _ := strconv.ParseUint(m.Raft.GetClusterId(), 16, 64) // raftstore has formatted it
		if id.Cluster().Is(start.Cluster{ClusterID: cluster, Incarnation: m.Raft.GetIncarnation()}) {
			others[m.Raft.GetMemberId()] = m.Raft
		}
	}
	delete(others, strconv.FormatUint(id.MemberID, 16))

	for leader, report := range others {
		voters := 0
		following := 0
		for _, s := range report.GetMembership().GetServers() {
			if s.GetSuffrage() != "voter" {
				continue
			}
			voters++
			if others[s.GetId()].GetLeader() == leader {
				following++
			}
		}
		if following > voters/2 {
			return true
		}
	}
	return false
}

// recordedClusterServes is peersHaveQuorum for a host that has lost its identity, to which members send no reports.
// It reports whether most members of the cluster in the host record have a leader.
func recordedClusterServes(e start.Evidence) bool {
	if e.Record == nil {
		return false
	}
	serving := map[uint64]bool{}
	size := 0
	for _, p := range e.Peers {
		if p.Serving && e.Record.Is(p.Cluster) {
			serving[p.Member] = true
			size = max(size, len(p.Members))
		}
	}
	return len(serving) > size/2
}

// wasRemoved reports whether the member or one of its peers knows of its removal. The peers then send it no
// reports, but a quorum has committed the removal, and so all writes before it.
func wasRemoved(id datadir.Identity, e start.Evidence) bool {
	return id.Removed != "" || slices.ContainsFunc(e.ClusterPeers(), func(p start.Peer) bool { return p.Removed })
}
