package offline

import (
	"errors"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Lost returns the records whose values are lost, in order of revision.
func (r *Replay) Lost() []*kv.Damage {
	r.machine.Publish()
	return r.machine.View().KV.Lost()
}

// ReadRecord is kv.View.ReadRecord. The result is valid until Close.
func (r *Replay) ReadRecord(id, key []byte) ([]byte, error) {
	r.machine.Publish()
	return r.machine.View().KV.ReadRecord(id, key)
}

// RestoreLost makes lost values readable, as kv.RestoreLost does. Apply must not be called afterwards,
// because an entry could have another result than it had in the cluster. After an error, only Close may be called.
func (r *Replay) RestoreLost(copies map[string][]byte) error {
	err := r.Close()
	if r.machine = nil; err != nil {
		return err
	}
	return errors.Join(fsm.RestoreLost(r.options.Path, copies), r.open())
}
