package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
)

// Margin is how far the first revision of a restored cluster is above the newest one in the backups.
const Margin = branch.RevisionBump

// Request says what to restore.
type Request struct {
	branch.Request
	// Stores are the source and, if there is one, the destination of the restored cluster's backups.
	Stores []branch.Store
	// File is the snapshot to restore, if the operator has named one. The source is then its directory.
	File string
	// KeyFile has the private keys of encrypted backups.
	KeyFile string
	// BadTime is why To could not be parsed. Choose returns it together with the last restorable point.
	BadTime error
	// Margin is usually the constant. With 0, the revision is not raised.
	Margin uint64
	// ExactAccess restores the users and the ledger of the target, without any later removal of access.
	ExactAccess bool
	// KeepCAs decides whether the built-in CAs are kept. It is only called if there are any.
	KeepCAs func(Result) (bool, error)
}

// Plan is a Request that was resolved against a listing of the stores.
type Plan struct {
	Request
	From segment.Reader
	// Choice has the branch that the restore continues, and Windows are those of that branch. Its
	// revocations stay in effect.
	Choice  branch.Choice
	Windows []segment.Window
	// Source is the branch with the target: the chosen one, or an ancestor. Window has the target.
	Source *branch.Branch
	Window segment.Window

	// file, if set, takes the place of From and the windows.
	file *file
	// skippedRevisions is the number of revisions above Choice.Newest that earlier restores have skipped.
	skippedRevisions int64
	// warnings are about snapshot files that were not chosen.
	warnings []string
}

// Choose lists the stores and resolves a request. Errors: *branch.AmbiguousError, segment.ErrOutside.
func Choose(ctx context.Context, r Request) (p Plan, err error) {
	tree, err := r.readStores(ctx)
	if err != nil {
		return p, err
	}
	f, warnings, err := findFile(ctx, tree, r)
	if err != nil {
		return p, err
	}

	if f != nil {
		p, err = chooseFile(ctx, f, r)
	} else {
		p, err = chooseBackups(tree, r)
	}
	p.warnings = warnings
	if err != nil {
		return p, err
	}

	p.warnOfIgnoredFiles()
	if r.File != "" {
		err = p.skipUsedRevisions(ctx)
	}
	return p, err
}

// SourceSuffices reports whether the source alone has what the plan restores. Otherwise the plan needs the
// destination's backups. Errors: branch.ErrNoBackups.
func (p Plan) SourceSuffices(ctx context.Context) (bool, error) {
	if p.file != nil || len(p.Stores) == 1 {
		return true, nil
	}

	r := p.Request
	r.Stores = r.Stores[:1]
	alone, err := Choose(ctx, r)
	if errors.Is(err, branch.ErrNoBackups) {
		return false, err
	}
	if err != nil || alone.Choice.Selector != p.Choice.Selector {
		return false, nil //nolint:nilerr // the plan shows that both stores together can be restored
	}

	has, needed := alone.Offer(), p.Offer()
	return has.Index >= needed.Index && has.Revision >= needed.Revision, nil
}

func (r Request) readStores(ctx context.Context) (*branch.Tree, error) {
	tree, err := branch.Read(ctx, r.Stores...)
	if errors.Is(err, fs.ErrNotExist) && r.Selector != "" && len(r.Stores) > 1 { // the destination is not mounted yet
		return branch.Read(ctx, r.Stores[0])
	}
	return tree, err
}

func chooseBackups(tree *branch.Tree, r Request) (Plan, error) {
	p, err := ChooseIn(tree, r)
	if err == nil && len(r.Stores) > 1 && r.Stores[1].Own {
		// Each host has other snapshots in its own directory. Unless they are newer, all use those of the source.
		if fromSource, err := ChooseIn(tree.Source(), r); err == nil && fromSource.covers(p) {
			return fromSource, nil
		}
	}
	return p, err
}

// covers reports whether both plans continue one branch, and p has all the entries that other has.
func (p Plan) covers(other Plan) bool {
	last := p.Windows[len(p.Windows)-1].Last
	end := other.Choice.Head.End
	sameChoice := p.Choice.Selector == other.Choice.Selector && p.Choice.Newest == other.Choice.Newest
	hasAllEntries := last.Index > 0 && last.Index >= end.Index && last.Revision >= end.Revision
	return sameChoice && hasAllEntries
}

// ChooseIn is Choose for stores that were already read. It ignores snapshot files.
func ChooseIn(tree *branch.Tree, r Request) (p Plan, err error) {
	p = Plan{Request: r, From: segment.Reader{Store: tree.Objects(), KeyFile: r.KeyFile}}
	if p.Choice, err = tree.Choose(r.Request); err != nil {
		return p, err
	}
	p.Windows = p.Choice.Head.Windows()
	if r.BadTime != nil {
		return p, fmt.Errorf("--restore-to: %w; the last restorable point is %s", r.BadTime, p.Windows[len(p.Windows)-1].Last)
	}
	p.Source, p.Window, err = p.Choice.Window(p.target())
	return p, err
}

func (p Plan) target() segment.Target { return segment.Target{Time: p.Time} }

// Offer returns what the hosts compare before they build the plan.
func (p Plan) Offer() Offer {
	if p.file != nil {
		return p.fileOffer()
	}
	last := p.Windows[len(p.Windows)-1]
	text := fmt.Sprintf("incarnation %s with %s and changes up to %s, entry %d", p.Choice.Selector, last.Bases[len(last.Bases)-1].Name, last.Last, last.Last.Index)
	if last.Broken() {
		text += ", and a gap before " + last.Beyond.String()
	}
	if bases := p.Window.BasesFor(p.target()); !p.Time.IsZero() && len(bases) > 0 {
		text += fmt.Sprintf(", at %s from %s", p.target(), bases[0].Name)
	}
	return Offer{Text: text, Revision: p.Choice.Newest, Index: last.Last.Index}
}
