package reset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/probe"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/raftstore/fsm"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// checkStart returns why the next start could not restore, or else what that start would learn about the other hosts.
// Its Ticket.Size is the number of founders, or 0 if that is not known yet. emptyDir stands for the data directory after
// the data has moved.
func (p *RestorePlan) checkStart(ctx context.Context, h *host.Host, user access.User, emptyDir string, forService bool) (start.Evidence, error) {
	if c := h.Config; c.JoinTokenFile != "" || (c.BuiltInCA() && c.ClusterSecretFile == "") {
		return start.Evidence{}, errors.New("this host cannot restore, because it has no cluster secret, or has a join token: " +
			"give it the settings and the cluster secret of a founding member, or restore without it, and add it afterwards. " +
			`If the cluster has no secret, use "conclave snapshot restore --keep-cas" and the host keys, ` +
			`or give all hosts a new secret and pass --restore-cas new`)
	}
	if forService {
		if err := access.CheckVisible(h.Config.RestoreFrom); err != nil {
			return start.Evidence{}, err
		}
	}

	emptied := h.UserConfig
	emptied.DataDir = emptyDir
	emptied.WalDir = ""
	prober := probe.New(ctx, emptied, false)

	for _, err := range []error{user.CheckRestore(h.Config), probe.CheckFounder(ctx, prober, user)} {
		if c, ok := errors.AsType[health.Condition](err); ok && c.Severity == health.Warning {
			p.warn("%v", err)
		} else if err != nil {
			return start.Evidence{}, err
		}
	}

	peers, _ := prober.Peers(ctx) // CheckFounder has returned its error
	if peers.JoinOnly != "" {
		return start.Evidence{}, fmt.Errorf("this host cannot restore, because %s: give all hosts a new discovery URL or token", peers.JoinOnly)
	}
	if peers.Missing != "" {
		p.warn("the restore will wait for discovery: %s", peers.Missing)
	}

	e := probe.Evidence(prober)
	e.Ticket.Size = int(h.Config.ClusterSize)
	if e.Ticket.Size == 0 && peers.Missing == "" {
		e.Ticket.Size = len(peers.Members)
	}
	return e, nil
}

// checkOthers refuses to restore while the cluster serves. Its members would keep the restore waiting, and lack this one.
func (p *RestorePlan) checkOthers(e start.Evidence, replaced []start.Cluster) error {
	e.Settings.Request = &start.Request{Replaces: replaced}
	running := e.ReplacedPeers()

	var urls []string
	for _, peer := range running {
		urls = append(urls, peer.URL)
	}
	where := strings.Join(urls, ", ")

	if slices.ContainsFunc(running, func(peer start.Peer) bool { return peer.Serving }) {
		return fmt.Errorf("the cluster still serves at %s: stop all members first. "+
			`If only this host has lost its data, run "conclave member readmit" instead, or let autopilot add it again`, where)
	}
	if len(running) > 0 {
		p.warn(`the old cluster still runs at %s, without a quorum; the restore waits until you have stopped it, and run "conclave restore" there`, where)
	}

	for _, peer := range e.Peers {
		if peer.Reach == start.Unresponsive || peer.Reach == start.TLSRejected {
			p.warn("cannot tell whether the old cluster still runs at %s (%s); the restore waits until that host takes part", peer.URL, peer.Failure)
		}
	}
	return nil
}

// checkSource keeps the member's --backup-to, which a restore reads too, from passing for the source that the operator named.
func (p *RestorePlan) checkSource(ctx context.Context, c config.Config, plan restore.Plan) error {
	if restoresOwnBackups(c) {
		return nil
	}

	suffices, err := plan.SourceSuffices(ctx)
	source := plan.Stores[0].Name
	switch {
	case err != nil:
		return fmt.Errorf("%w in %s: correct the source, or omit it to use the member's --backup-to", branch.ErrNoBackups, source)
	case !suffices:
		p.warn("%s lacks some of the backups, so this restore also uses the member's --backup-to, %s. "+
			"To test only the source, use --dry-run on a machine without the member's settings", source, plan.Stores[1].Name)
	}
	return nil
}

// warnOfSurprises warns about a restore that works, but may not be what the operator needs.
func (p *RestorePlan) warnOfSurprises(h *host.Host, others start.Evidence) {
	c := h.Config
	dataSurvives := (p.Member.Started && h.Dir.CheckState() == nil) || len(others.ListedMembers()) > 0
	if dataSurvives && c.RestoreTo == "" && !c.RestoreCopy && restoresOwnBackups(c) {
		p.warn(`a member still has its data; if the cluster has only lost its quorum, "conclave recover" usually loses less`)
	}
}

// checkSize compares the founders with the voters in the restored file, and in the host's data. It returns
// start.Request.Voters, because the member may start with other settings than this command has.
func (p *RestorePlan) checkSize(h *host.Host, state string, others start.Evidence, o RestoreOptions) (string, error) {
	founders := others.Ticket.Size
	if o.SingleMember && founders > 1 {
		return "", fmt.Errorf("--single-member does not apply, because the settings form a cluster of %d members: "+
			"omit the flag, or list only this host in the member's settings", founders)
	}
	if o.SingleMember || o.Request.Copy {
		return "", nil
	}

	voters := votersIn(state)
	if own := votersIn(datadir.At(cmp.Or(datadir.LastMember(h.Dir.Path), h.Dir.Path), "").StatePath()); len(own.Members) > 1 {
		voters = own // it has the current addresses
	}
	if len(voters.Members) <= 1 {
		return "", nil
	}
	if founders == 1 {
		return "", start.LoneRestore(voters.String())
	}

	if listed := others.Discovery.Plan; len(listed.Members) > 0 && len(listed.Members) < len(voters.Members) {
		p.warn("the cluster had %d voters, but the settings list only %s, so the other hosts will not be part of this cluster. "+
			"Unless you intend that, first give this host the configuration that it had", len(voters.Members), listed)
	}
	return voters.String(), nil
}

// smallFilesBytes is the space for what a start writes besides the database and the log.
const smallFilesBytes = 1 << 20

// checkSpace refuses a disk on which the start would fail. The preview must still occupy the space of the database.
// The old data stays on its disk, so setting it aside frees nothing.
func (p *RestorePlan) checkSpace(d *datadir.Dir) error {
	logDir := cmp.Or(d.ExternalLog(), d.Path)
	needs := map[string]int64{d.Path: smallFilesBytes}
	needs[logDir] = smallFilesBytes + wal.InitialBytes()

	for _, dir := range slices.Compact([]string{logDir, d.Path}) {
		free, err := durable.Free(dir)
		if errors.Is(err, fs.ErrNotExist) { // the start creates --wal-dir
			free, err = durable.Free(filepath.Dir(dir))
		}

		toStart := needs[dir] - free
		toWrite := toStart + wal.LowSpaceBytes
		switch {
		case err != nil: // unknown space is no reason to refuse
		case toStart > 0:
			return fmt.Errorf("the disk of %s is too full for the restored member, which needs %d MiB more to start, and %d MiB more to accept writes: "+
				"enlarge that disk, or free up space on it without deleting the member's data or the backups", dir, mebibytes(toStart), mebibytes(toWrite))
		case toWrite > 0:
			p.warn("the restored member will start, but the disk of %s needs %d MiB more free space for it to accept writes", dir, mebibytes(toWrite))
		}
	}
	return nil
}

// mebibytes rounds up.
func mebibytes(bytes int64) int64 { return (bytes + 1<<20 - 1) >> 20 }

func restoresOwnBackups(c config.Config) bool {
	return c.RestoreFrom == config.AbsoluteLocation(c.BackupTo)
}

// votersIn returns the voters in a state file. A missing or damaged file has none, so it never blocks a restore.
func votersIn(state string) (list bootstrap.Plan) {
	voters, _ := fsm.ReadVoters(state)
	for _, m := range voters {
		name := cmp.Or(m.Name, "NAME-"+strconv.FormatUint(m.ID, 16)) // not every file has all names
		list.Members = append(list.Members, bootstrap.Member{Name: name, PeerURLs: m.PeerURLs})
	}
	return list
}
