package repairlog

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// contents is the persisted part of a History.
type contents struct {
	Scrubbed  time.Time       `json:"scrubbed,omitzero"`
	Totals    map[Kind]uint64 `json:"totals,omitempty"`
	Incidents []time.Time     `json:"incidents,omitempty"`
	Last      Repair          `json:"last,omitzero"`
	Unaudited []Repair        `json:"unaudited,omitempty"`
}

type file struct {
	History json.RawMessage `json:"history"`
	CRC     uint32          `json:"crc32"` // of History
}

// load returns empty contents if the file is missing, and with any error.
func load(path string) (contents, error) {
	empty := contents{Totals: map[Kind]uint64{}}
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return empty, nil
	} else if err != nil {
		return empty, err
	}

	var f file
	if json.Unmarshal(raw, &f) != nil || crc32.ChecksumIEEE(f.History) != f.CRC {
		return empty, errors.New("checksum mismatch")
	}

	var c contents
	if err := json.Unmarshal(f.History, &c); err != nil {
		return empty, err
	}
	if c.Totals == nil {
		c.Totals = empty.Totals
	}
	return c, nil
}

func store(path string, c contents) error {
	if path == "" {
		return nil
	}
	history, err := json.Marshal(c)
	if err != nil {
		return err
	}
	raw, err := json.Marshal(file{History: history, CRC: crc32.ChecksumIEEE(history)})
	if err != nil {
		return err
	}
	return durable.WriteFile(path, append(raw, '\n'), 0o600)
}
