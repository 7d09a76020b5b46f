package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// NewestLevel is the highest feature level that this program understands.
const NewestLevel = feature.NewestLevel

// FirstLevel is the level until a log entry raises it.
const FirstLevel = feature.FirstLevel

// ErrLevelNotReady: a member of the cluster does not understand the level, or has not published its
// own yet. The level stays as it is.
var ErrLevelNotReady = errors.New("fsm: not all members understand that feature level")

var keyLevel = []byte("level")

// Served reports whether the cluster has a feature level at which this program serves.
func (v *View) Served() bool { return v.Level >= feature.OldestServed }

// Capable returns the highest level that all members understand, learners included. It returns 0
// while a member has not published its level.
func (m *Members) Capable() uint32 {
	if len(m.list) == 0 {
		return 0
	}
	lowest := m.list[0].Level
	for _, e := range m.list {
		lowest = min(lowest, e.Level)
	}
	return lowest
}

// applyLevel raises the level if all members understand it. The check belongs here, because a
// member may have been added since the entry was proposed. If one is added later that does not
// understand the level, it finds the level in the state that it receives, and stops.
func (m *Machine) applyLevel(index uint64, body []byte) Result {
	var r conclavepb.FeatureLevel
	m.decode(index, body, &r)
	switch {
	case r.Level <= m.level:
		return Result{}
	case r.Level > m.members.Capable():
		return Result{Err: ErrLevelNotReady}
	case r.Level > m.maxLevel:
		m.log.Panic().Uint64("index", index).Uint32("feature-level", r.Level).Uint32("understood", m.maxLevel).
			Msg("the log continues at a feature level that this version does not support; start a newer version on this data directory")
	}

	m.level = r.Level
	m.changed.level = r.Level
	if !m.rules().noIncarnations && m.incarnation == "" {
		m.incarnation = r.Incarnation
		m.changed.incarnation = r.Incarnation
	}
	if !m.rules().noWatchResume {
		m.beginBatch() // watches can resume from this revision on
	}
	return Result{}
}

func writeLevel(tx *bbolt.Tx, level uint32) error {
	return digest.Put(tx, bucketConclave, keyLevel, binary.BigEndian.AppendUint32(nil, level))
}

// loadLevel reads what writeLevel wrote. It refuses a level above newest.
func loadLevel(tx *bbolt.Tx, newest uint32) (uint32, error) {
	raw := conclaveValue(tx, keyLevel)
	switch {
	case raw == nil:
		return FirstLevel, nil
	case len(raw) != 4:
		return 0, boltfile.Damagef("its feature level is %x", raw)
	}
	level := binary.BigEndian.Uint32(raw)
	if level > newest {
		return 0, fmt.Errorf("%w: it is at feature level %d, this version supports up to %d", ErrNewerFormat, level, newest)
	}
	return level, nil
}

// keyIncarnation has the cluster's incarnation ID, which the entry that raises the level carries. Import removes
// both, so a restored or recovered cluster gets a new one.
var keyIncarnation = []byte("incarnation")

// loadIncarnation returns the incarnation ID in a state file or snapshot, or "" if it has none.
func loadIncarnation(tx *bbolt.Tx) string { return string(conclaveValue(tx, keyIncarnation)) }
