package formation

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// Record is the part of a host's status that survives a restart.
type Record struct {
	Ticket
	// Consent is the plan that the ticket was used for, or nil.
	Consent Plan `json:"consent,omitempty"`
	// Joining: the host has found a cluster, and never founds one.
	Joining bool `json:"joining,omitempty"`
}

// Resume returns the record of a host that starts with a name and URLs. instance is a new random ID.
// If the host has changed since it consented, it can only join what the others may have founded.
func (r Record) Resume(instance, name string, peerURLs []string) Record {
	if r.Instance != "" && r.Name == name && slices.Equal(r.PeerURLs, peerURLs) {
		return r
	}
	return Record{Ticket: Ticket{Instance: instance, Name: name, PeerURLs: peerURLs}, Joining: r.Joining || r.Consent != nil}
}

// Apply returns the record after a decision, and whether it has changed.
func (r Record) Apply(d Decision) (_ Record, changed bool) {
	switch {
	case d.Action == Consent:
		r.Consent = d.Plan
	case d.Action == Release:
		r.Consent, r.Round = nil, r.Round+1
	case d.Action == Join && !r.Joining:
		r.Consent, r.Joining = nil, true
	default:
		return r, false
	}
	return r, true
}

// Status returns the status of a host without data. proposal is the plan of its last decision.
func (r Record) Status(size int, proposal Plan) Status {
	switch {
	case r.Joining:
		return Status{Ticket: r.Ticket, Phase: Joining}
	case r.Consent != nil:
		return Status{Ticket: r.Ticket, Phase: Blank, Size: size, Plan: r.Consent, Consented: true}
	}
	return Status{Ticket: r.Ticket, Phase: Blank, Size: size, Plan: proposal}
}

// Load reads a record. Without a file, it returns the zero value.
func Load(path string) (r Record, err error) {
	raw, err := durable.ReadChecked(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &r)
	}
	if err != nil {
		return Record{}, fmt.Errorf("read %s: %w", path, err)
	}
	return r, nil
}

// Save writes the record durably.
func (r Record) Save(path string) error {
	raw, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteChecked(path, append(raw, '\n'), 0o600)
}
