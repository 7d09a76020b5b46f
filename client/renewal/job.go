package renewal

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// A Signer renews certificates.
type Signer interface {
	// Check reports whether a rotation has replaced the certificate's CA. If not, it returns why Sign would fail.
	// It issues nothing.
	Check(ctx context.Context, p Plan) (rotated bool, err error)
	// Sign issues a certificate for the plan's request, which has its CSR. It refuses to renew a revoked one.
	Sign(ctx context.Context, p Plan) (Issued, error)
}

// A Job renews the certificate in some files.
type Job struct {
	Paths       Paths
	Policy      Policy
	Passphrases certificate.Passphrases
	Signer      Signer
	// LockTimeout is how long Run waits for another renewal in the same directory.
	LockTimeout time.Duration
}

// A Result is the outcome of a Job.
type Result struct {
	// Cert is the certificate that is now in the file.
	Cert *x509.Certificate
	// Changed names the files that were replaced. It is empty if the certificate was not renewed.
	Changed  []string
	Messages []Message
	// Rotated says that the certificate was due only because of its CA.
	Rotated bool
	// CheckErr is why the renewal of a certificate that is not due may fail. A timer would otherwise succeed for
	// months, and fail when it matters.
	CheckErr error
}

// Run renews the certificate if it is due.
func (j Job) Run(ctx context.Context) (Result, error) {
	unlock, err := Lock(ctx, j.Paths.Cert, j.LockTimeout)
	if err != nil {
		return Result{}, err
	}
	defer unlock()

	h, finished, err := j.readAfterCrash()
	if err != nil {
		return Result{}, err
	}

	result := Result{Cert: h.Leaf}
	if finished {
		result.Changed = []string{j.Paths.Cert}
		result.Messages = []Message{{Text: "finished a renewal that had been interrupted"}}
	}
	if !certificate.IsLogin(h.Leaf) && !j.Policy.Due(h.Leaf, time.Now(), false) { // Plan refuses that of a login
		result.Rotated, result.CheckErr = j.check(ctx, h)
		if !j.Policy.Due(h.Leaf, time.Now(), result.Rotated) {
			return result, nil
		}
	}

	err = j.renew(ctx, h, &result)
	return result, err
}

func (j Job) check(ctx context.Context, h *Holding) (rotated bool, err error) {
	plan, err := j.Policy.Plan(h)
	if err != nil {
		return false, err
	}
	rotated, err = j.Signer.Check(ctx, plan)
	return rotated && err == nil, err
}

func (j Job) renew(ctx context.Context, h *Holding, result *Result) error {
	for _, f := range h.files() {
		f.Unreplaceable = durable.CheckReplace(f.Path, f.Access)
	}
	plan, err := j.Policy.Plan(h)
	if err != nil {
		return err
	}
	if err := plan.checkReplaceable(); err != nil { // before the inventory gets a certificate that nobody uses
		return err
	}

	issued, keyPEM, err := j.issue(ctx, plan)
	if err != nil {
		return err
	}
	return commit(h, plan.Changes(issued, keyPEM), result)
}

// files returns each file once.
func (h *Holding) files() (files []*File) {
	for _, f := range []*File{h.KeyFile, h.Beside, h.Named} {
		if f != nil && f != h.CertFile {
			files = append(files, f)
		}
	}
	return append(files, h.CertFile)
}

func (p Plan) checkReplaceable() error {
	f := p.Holding.CertFile
	if p.NewKey && f.Unreplaceable == nil {
		f = p.Holding.KeyFile
	}

	switch err := f.Unreplaceable; {
	case errors.Is(err, durable.ErrAccess):
		return fmt.Errorf("cannot replace %s: %w; nothing was changed: renew it as root", f.Path, err)
	case err != nil:
		return fmt.Errorf("cannot replace %s: %w", f.Path, err)
	}
	return nil
}

// issue obtains the new certificate. keyPEM is nil if the plan keeps the key.
func (j Job) issue(ctx context.Context, plan Plan) (issued Issued, keyPEM []byte, err error) {
	key := plan.Holding.Key
	if plan.NewKey {
		if key, keyPEM, err = j.newKey(plan.Holding.KeyFile); err != nil {
			return issued, nil, err
		}
	}

	if plan.Request.CSR, err = certificate.NewRequest(key); err != nil {
		return issued, nil, err
	}
	if issued, err = j.Signer.Sign(ctx, plan); err != nil {
		return issued, nil, err
	}

	cert, err := certificate.FirstCertificate(issued.CertPEM)
	if err != nil || !certificate.Matches(cert, key) {
		return issued, nil, errors.New("the response contains no certificate for this key")
	}
	return issued, keyPEM, nil
}

// newKey generates the successor of the key in a file. It is encrypted if that one is.
func (j Job) newKey(old *File) (key crypto.Signer, keyPEM []byte, err error) {
	if key, err = certificate.NewKey(); err != nil {
		return nil, nil, err
	}
	keyPEM, err = certificate.EncodeKey(key)
	if err == nil && certificate.KeyLocked(old.Content) {
		keyPEM, err = j.Passphrases.Lock(keyPEM)
	}
	return key, keyPEM, err
}

// commit replaces all of the files or none, and completes the result.
func commit(h *Holding, changes Changes, result *Result) error {
	var files []durable.File
	var changed []string
	for _, w := range changes.Writes {
		if err := checkUnchanged(w.File); err != nil {
			return err
		}
		files = append(files, durable.File{Path: w.File.Path, Data: w.Content, Access: w.File.Access})
		changed = append(changed, w.File.Path)
	}

	cert, err := certificate.FirstCertificate(files[len(files)-1].Data)
	if err != nil {
		return err
	}
	if err := contexts.SetHookPending(h.CertFile.Path, cert); err != nil {
		return fmt.Errorf("cannot replace %s: %w", h.CertFile.Path, err)
	}
	if err := durable.WriteFiles(files...); err != nil {
		return err
	}

	result.Cert = cert
	result.Changed = changed
	result.Messages = slices.Concat(result.Messages, changes.Messages, ownerChanges(changes.Writes))
	return nil
}

// checkUnchanged fails if a program that takes no lock, such as cert issue --force, has replaced a file meanwhile.
func checkUnchanged(f *File) error {
	content, err := os.ReadFile(f.Path)
	if err == nil && !bytes.Equal(content, f.Content) {
		return fmt.Errorf("%s was changed during the renewal; try again", f.Path)
	}
	return err
}

// ownerChanges warns about the files that everybody can read, and whose owner could not be kept.
func ownerChanges(writes []Write) (warnings []Message) {
	const readByOthers = 0o004
	for _, w := range writes {
		old := w.File.Access
		if old.Mode&readByOthers == 0 {
			continue // only a group without access can have changed
		}

		now, err := readFile(w.File.Path)
		if err == nil && (now.Access.UID != old.UID || now.Access.GID != old.GID) {
			text := term.Escapef("%s belonged to %d:%d, which this user cannot set; everybody can still read it", w.File.Path, old.UID, old.GID)
			warnings = append(warnings, Message{Warning: true, Text: text})
		}
	}
	return warnings
}
