package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/internal/base/durable"
)

// The directory of a restore request, and its entries. Versions up to 0.7.0 ignore it.
const (
	requestDir     = "restore-request"
	requestFile    = "request.json"
	requestKey     = "key"
	requestPreview = "preview"
)

// A RestoreRequest makes the next start restore a backup together with the other hosts. It acts only once: it is void
// as soon as the directory has a member that has started.
type RestoreRequest struct {
	// Source replaces --restore-from, and the others replace the --restore- flag of their name.
	Source      string `json:"source"`
	To          string `json:"to,omitempty"`
	CAs         string `json:"cas,omitempty"`
	Incarnation string `json:"incarnation,omitempty"`
	Majority    bool   `json:"majority,omitempty"`
	Copy        bool   `json:"copy,omitempty"`
	ExactAccess bool   `json:"exact_access,omitempty"`
	// KeyFile replaces --restore-key-file. In a stored request, it is the request's copy of the key.
	KeyFile string `json:"-"`

	// Previewed is the branch.Choice.Selector of the backups that the operator has confirmed.
	Previewed string `json:"previewed"`
	// File is the snapshot file that the operator has confirmed. It is zero for other backups, and in requests of 0.8.0.
	File restore.FileID `json:"file,omitzero"`
	// Voters is start.Request.Voters.
	Voters string `json:"voters,omitempty"`
	// Replaces are the clusters that the host must not join.
	Replaces []start.Cluster `json:"replaces"`
	Time     time.Time       `json:"time"`
	// Aside has the data that the host had before.
	Aside Aside `json:"aside"`
	// Withdrawn means that the host does not restore any more. It only joins, because it has given up its data.
	Withdrawn bool `json:"withdrawn,omitempty"`
}

// Waits reports whether the request still asks for a restore. r may be nil.
func (r *RestoreRequest) Waits() bool { return r != nil && !r.Withdrawn }

func (d *Dir) requestPath(elem ...string) string {
	return filepath.Join(d.Path, requestDir, filepath.Join(elem...))
}

// RestoreRequest returns the request that applies to the next start, or nil. It needs no lock.
func (d *Dir) RestoreRequest() (*RestoreRequest, error) {
	_, err := os.Lstat(d.requestPath())
	inaccessible := errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) // Open reports that
	if errors.Is(err, fs.ErrNotExist) || inaccessible {
		return nil, nil
	}

	empty := d.ResetPending() || !exists(d.memberPath())
	id, found, err := d.Load()
	beginning := err == nil && !id.Started // a first start may have been interrupted
	if !empty && !beginning {
		return nil, nil
	}

	r, err := d.readRequest()
	if r == nil || !found {
		return r, err
	}
	followsRequest := (r.Waits() && id.Restore.ByAgreement()) || (r.Withdrawn && id.Joining)
	if !followsRequest {
		return nil, nil
	}
	return r, nil
}

func (d *Dir) readRequest() (*RestoreRequest, error) {
	raw, err := os.ReadFile(d.requestPath(requestFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	r := new(RestoreRequest)
	if err == nil {
		err = json.Unmarshal(raw, r)
	}
	if err == nil && r.Source == "" {
		err = errors.New("it names no backups")
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the restore request in %s: %w; run \"conclave restore\" again, as root", d.requestPath(), err)
	}

	if exists(d.requestPath(requestKey)) {
		r.KeyFile = d.requestPath(requestKey)
	}
	return r, nil
}

// PreviewDir returns an empty directory in the locked data directory, for a trial of the restore. DropVoidRequest
// deletes it.
func (d *Dir) PreviewDir() (string, error) {
	path := d.requestPath(requestPreview)
	if err := os.RemoveAll(path); err != nil {
		return "", err
	}
	if err := durable.MkdirAll(path, 0o700); err != nil {
		return "", err
	}
	return path, d.chownToOwner(d.requestPath())
}

// RequestRestore stores a request with a copy of the key, which may be nil, and then sets the data aside. So the
// directory is never empty without a request. Until the data begins to move, the request is void.
func (d *Dir) RequestRestore(r RestoreRequest, key []byte) error {
	if err := durable.MkdirAll(d.requestPath(), 0o700); err != nil {
		return err
	}
	if err := d.storeKey(key); err != nil {
		return err
	}
	d.step("key stored")

	if err := d.writeRequest(r); err != nil {
		return err
	}
	d.step("request stored")

	ticket, _ := formation.Load(d.FormationPath()) // a damaged file withdraws nothing
	if _, err := d.SetAside(); err != nil {
		return err
	}
	return d.storeWithdrawals(ticket.StartOver())
}

// storeWithdrawals lets a repeated request release the other hosts from the plan that they have agreed on with this one.
func (d *Dir) storeWithdrawals(r formation.Record) error {
	if len(r.Withdrawn) == 0 {
		return nil
	}
	if err := r.Save(d.FormationPath()); err != nil {
		return err
	}
	return d.chownToOwner(d.MemberFiles()...)
}

func (d *Dir) storeKey(key []byte) error {
	if key == nil {
		return d.keepOnlyRequest()
	}
	if err := durable.WriteFile(d.requestPath(requestKey), key, 0o600); err != nil {
		return err
	}
	return d.chownToOwner(d.requestPath())
}

func (d *Dir) writeRequest(r RestoreRequest) error {
	raw, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	// The member's user must be able to read the file, even if root has written it.
	if err := durable.WriteFile(d.requestPath(requestFile), append(raw, '\n'), 0o644); err != nil {
		return err
	}
	return d.chownToOwner(d.requestPath())
}

// WithdrawRequest deletes the key and any staged member of a request, and leaves a directory that only joins.
func (d *Dir) WithdrawRequest(r RestoreRequest) error {
	if err := d.AbortStaged(); err != nil {
		return err
	}
	if err := d.keepOnlyRequest(); err != nil {
		return err
	}
	d.step("key deleted")

	r.Withdrawn = true
	return d.writeRequest(r)
}

// HasRequestFiles reports whether DropRequest would delete anything.
func (d *Dir) HasRequestFiles() bool { return exists(d.requestPath()) }

// DropRequest deletes a request, if there is one. The key goes first, so that it never outlives the request.
func (d *Dir) DropRequest() error {
	if !d.HasRequestFiles() {
		return nil
	}
	if err := d.keepOnlyRequest(); err != nil {
		return err
	}
	d.step("key deleted")

	if err := os.RemoveAll(d.requestPath()); err != nil {
		return err
	}
	return durable.SyncDir(d.Path)
}

// DropVoidRequest deletes a preview, and a request that does not apply.
func (d *Dir) DropVoidRequest() error {
	r, err := d.RestoreRequest()
	if r == nil && err == nil {
		return d.DropRequest()
	}
	return os.RemoveAll(d.requestPath(requestPreview))
}

// keepOnlyRequest deletes the key, and whatever an interrupted command has left beside the request.
func (d *Dir) keepOnlyRequest() error {
	entries, err := os.ReadDir(d.requestPath())
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == requestFile {
			continue
		}
		if err := os.RemoveAll(d.requestPath(e.Name())); err != nil {
			return err
		}
	}
	return durable.SyncDir(d.requestPath())
}
