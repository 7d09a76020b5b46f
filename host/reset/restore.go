package reset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/access"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/durable"
)

// RestoreOptions are the options of Restore and PreviewRestore.
type RestoreOptions struct {
	// Request has the restore settings. Its KeyFile need only be readable by this process.
	Request datadir.RestoreRequest
	// Key is the content of that file, or nil.
	Key []byte
	// ForService says that conclave.service starts the member.
	ForService bool
	// SingleMember lets the host restore a cluster of several voters alone.
	SingleMember bool
	// Confirm is called before Restore changes anything. Its error stops Restore.
	Confirm func(RestorePlan) error
}

// RestorePlan describes a restore. After an error, it has what was found until then.
type RestorePlan struct {
	Plan
	// Facts say what is restored, and what is lost.
	Facts []string
	// Selector is the value of --restore-incarnation for these backups, and Revision that of the restored state.
	Selector string
	Revision int64
}

// PreviewRestore verifies the backups in a temporary directory. It takes no lock, and contacts no other host.
func PreviewRestore(ctx context.Context, cfg config.Config, o RestoreOptions) (p RestorePlan, err error) {
	h, err := stoppedHost(cfg, &o.Request)
	if err != nil {
		return p, err
	}

	dir, err := os.MkdirTemp("", "conclave-restore-")
	if err != nil {
		return p, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	_, err = p.preview(ctx, h, filepath.Join(dir, "db"))
	return p, err
}

// Restore verifies the backups, sets the stopped member's data aside, and leaves a request for the next start.
func Restore(ctx context.Context, cfg config.Config, o RestoreOptions) (p RestorePlan, err error) {
	user, err := prepareForUser(cfg.WithDefaults())
	if err != nil {
		return p, err
	}

	var h *host.Host
	if h, p.Plan, err = lock(cfg, &o.Request); err != nil {
		return p, err
	}
	defer func() { err = errors.Join(err, h.Dir.DropVoidRequest(), h.Dir.Close()) }()

	request, err := p.prepare(ctx, h, user, o)
	if err != nil {
		return p, err
	}
	if err := o.Confirm(p); err != nil {
		return p, err
	}

	if err := checkStopped(h.Dir); err != nil { // the confirmation may have taken long
		return p, err
	}
	request.Time = h.Now().UTC().Truncate(time.Second)
	if err := h.Dir.RequestRestore(request, o.Key); err != nil {
		return p, fmt.Errorf("cannot request the restore: %w", durable.Explain(err, p.DataDir))
	}
	return p, nil
}

// prepareForUser returns the user that runs the member, or else root, and creates a missing data directory for that
// user. It must run before the lock is taken, whose holder counts as the member.
func prepareForUser(c config.Config) (access.User, error) {
	user, known := access.MemberUser(c)
	if !known || os.Geteuid() != 0 {
		return user, nil
	}
	if os.Mkdir(c.DataDir, 0o700) != nil { // it exists, or taking the lock reports the error
		return user, nil //nolint:nilerr // see above
	}
	return user, os.Lchown(c.DataDir, user.ID(), -1)
}

// prepare runs the checks and the preview, and returns the complete request.
func (p *RestorePlan) prepare(ctx context.Context, h *host.Host, user access.User, o RestoreOptions) (r datadir.RestoreRequest, err error) {
	if err := p.planAside(h); err != nil {
		return r, err
	}

	// A preview in the data directory also shows that there is space for the restored database.
	dir, err := h.Dir.PreviewDir()
	if err != nil {
		return r, durable.Explain(err, p.DataDir)
	}
	others, err := p.checkStart(ctx, h, user, dir, o.ForService)
	if err != nil {
		return r, err
	}

	replaced := formerClusters(h, others)
	if err := p.checkOthers(others, replaced); err != nil {
		return r, err
	}

	state := filepath.Join(dir, "db")
	built, err := p.preview(ctx, h, state)
	if err != nil {
		return r, durable.Explain(err, p.DataDir)
	}
	p.warnOfSurprises(h, others)

	r = o.Request
	if r.Voters, err = p.checkSize(h, state, others, o); err != nil {
		return r, err
	}
	if err := p.checkSpace(h.Dir); err != nil {
		return r, err
	}

	r.File = built.FileID()
	r.Previewed = p.Selector
	r.Replaces = appendCluster(replaced, start.Cluster{Incarnation: built.Choice.Incarnation()})
	r.Aside = p.Aside
	if earlier, _ := h.Dir.RestoreRequest(); earlier != nil { // this command also replaces one that is unreadable
		r.Replaces = appendCluster(r.Replaces, earlier.Replaces...)
		r.Aside = cmp.Or(earlier.Aside, r.Aside)
	}
	if p.Member.MemberID == 0 { // a repetition moves only what a waiting start has left
		p.Aside = r.Aside
	}
	return r, nil
}

// preview builds the restored state at path, and describes it.
func (p *RestorePlan) preview(ctx context.Context, h *host.Host, path string) (*host.Restore, error) {
	built, err := h.PreviewRestore(ctx, path)
	if built == nil {
		return nil, err
	}

	if err := p.checkSource(ctx, h.Config, built.Plan); err != nil {
		return nil, err
	}

	facts, warnings := h.DescribeRestore(*built)
	p.Facts = facts
	p.Warnings = append(p.Warnings, warnings...)
	p.Selector = built.Choice.Selector
	p.Revision = built.At.Revision

	ownDirectory := restoresOwnBackups(h.Config) && len(built.Stores) > 1 && built.Stores[1].Own
	if ownDirectory && len(votersIn(path).Members) > 1 {
		p.warn("unless the members share %s, it has only some of the backups: "+
			"first copy the files of all members to it, on every host, so that the member's user can read them", h.Config.RestoreFrom)
	}
	return built, err
}

// formerClusters returns the clusters of this host's data and its host record, and those of the listed hosts.
func formerClusters(h *host.Host, others start.Evidence) (all []start.Cluster) {
	if dir := datadir.LastMember(h.Dir.Path); dir != "" {
		id, _, _ := datadir.At(dir, "").Load() // a damaged identity names no cluster
		if id.Started {
			all = appendCluster(all, id.Cluster())
		}
	}
	if others.Record != nil {
		all = appendCluster(all, others.Record.Cluster)
	}
	for _, peer := range others.ListedMembers() {
		all = appendCluster(all, peer.Cluster)
	}
	return all
}

// appendCluster appends the clusters that are known, and not in the list yet.
func appendCluster(list []start.Cluster, clusters ...start.Cluster) []start.Cluster {
	for _, c := range clusters {
		unknown := c.ClusterID == 0 && c.Incarnation == ""
		listed := slices.ContainsFunc(list, func(l start.Cluster) bool { return l.Incarnation == c.Incarnation && l.Is(c) })
		if !unknown && !listed {
			list = append(list, c)
		}
	}
	return list
}

// Cancellation is the result of CancelRestore.
type Cancellation struct {
	// Found reports that there was a request, which may have been canceled before.
	Found bool
	// MoveBack has the commands that undo the move of the data, in order.
	MoveBack [][]string
	Aside    datadir.Aside
}

// CancelRestore deletes the key of a restore request, and leaves a host that only joins a cluster.
func CancelRestore(cfg config.Config) (c Cancellation, err error) {
	h, p, err := lock(cfg, nil)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, h.Dir.DropVoidRequest(), h.Dir.Close()) }()

	request, err := h.Dir.RestoreRequest()
	if err != nil || request == nil {
		return c, err
	}
	if p.Member.Restore.ByAgreement() {
		return c, errors.New(`this host has restored the backup already, and waits for the others to start: start them too. ` +
			`To give up the restored data instead, stop all hosts, and run "conclave reset" on each`)
	}

	if err := h.Dir.WithdrawRequest(*request); err != nil {
		return c, fmt.Errorf("cannot cancel the restore: %w", err)
	}
	return Cancellation{Found: true, Aside: request.Aside, MoveBack: moveBack(request.Aside)}, nil
}

// moveBack returns the log first, so that the member never exists without its vote.
func moveBack(aside datadir.Aside) (commands [][]string) {
	for _, dir := range []string{aside.Log, aside.Data} {
		entries, _ := os.ReadDir(dir) // the operator may have deleted it
		if len(entries) == 0 {
			continue
		}

		command := []string{"mv"}
		for _, e := range entries {
			command = append(command, filepath.Join(dir, e.Name()))
		}
		commands = append(commands, append(command, filepath.Dir(dir)))
	}
	return commands
}
