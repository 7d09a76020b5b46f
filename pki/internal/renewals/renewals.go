package renewals

import (
	"bytes"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// A List has the results of ledger.View.Revocations.
type List struct {
	Users   []string        `json:"users,omitempty"`
	Serials map[string]bool `json:"serials,omitempty"`
}

// Of returns the list of a ledger.
func Of(view *ledger.View) (l List) {
	l.Users, l.Serials = view.Revocations()
	return l
}

// Allows reports whether a certificate of the cluster may be renewed. distrusted says that its CA is from
// before an eviction.
func (l List) Allows(cert *x509.Certificate, distrusted bool) bool {
	if valid, listed := l.Serials[hex.EncodeToString(cert.SerialNumber.Bytes())]; listed {
		return valid
	}
	n, _ := certificate.NameOf(cert) // the zero Name matches no user
	return !distrusted && !slices.Contains(l.Users, n.User)
}

// Load reads a saved list. It returns nil without the file, which versions before 0.4.0 do not write.
func Load(path string) (l *List, err error) {
	switch text, err := durable.ReadChecked(path); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil && !errors.Is(err, durable.ErrDamaged):
		return nil, err
	case err != nil || json.Unmarshal(text, &l) != nil:
		return nil, fmt.Errorf("%s is damaged: start the member, which rewrites it", path)
	}
	return l, nil
}

// A Saver saves the lists of successive views. It computes a list only if the revocations have changed,
// because that reads the whole inventory. The zero value is ready for use by one goroutine.
type Saver struct {
	view *ledger.View
	text []byte // the list of view
}

// Save writes the list of a view, unless the file already has it.
func (s *Saver) Save(path string, view *ledger.View) error {
	if s.text == nil || !view.SameRevocations(s.view) {
		text, err := json.Marshal(Of(view))
		if err != nil {
			return err
		}
		s.text = text
	}
	s.view = view
	if old, _ := durable.ReadChecked(path); bytes.Equal(old, s.text) { // an unreadable file is replaced
		return nil
	}
	return durable.WriteChecked(path, s.text, 0o600)
}
