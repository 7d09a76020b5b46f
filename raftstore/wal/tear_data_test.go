package wal

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"
)

// Clients may store data that looks like frames of the log. A torn write with such data still
// counts as torn.
func TestCheck_tornInDataLikeFrames(t *testing.T) {
	t.Parallel()
	later := appendEntry(nil, &raft.Log{Index: 1 << 50, Term: 1, Data: []byte("x")}, 1<<50-1)
	frame := binary.LittleEndian.AppendUint32([]byte{1, 0, 0, 0}, uint32(len(later)))
	frame = append(frame, later...)
	frame = append(frame, bytes.Repeat([]byte{9}, -len(frame)&7)...)

	for name, pattern := range map[string][]byte{
		"numbers":     {3, 0, 0, 0, 7, 1, 4, 1}, // two of 32 bits, like a commit frame
		"a log entry": frame,
	} {
		t.Run(name, func(t *testing.T) {
			for shift := range 8 {
				rng := rand.New(rand.NewPCG(11, 11))
				batch := randomEntries(rng, 4, 4, 4*sectorSize)
				data := append(bytes.Repeat([]byte{5}, shift), bytes.Repeat(pattern, 4*sectorSize/len(pattern)+1)...)
				copy(batch[0].Data, data)
				s := tearLog(t, [][]*raft.Log{randomEntries(rng, 1, 3, 100)}, batch)

				for at := (s.from/sectorSize + 1) * sectorSize; at < len(bytes.TrimRight(s.after, "\x00")); at += sectorSize {
					torn := bytes.Clone(s.before)
					copy(torn, s.after[:at])
					s.check(t, torn, "the beginning of the batch")
				}
			}
		})
	}
}
