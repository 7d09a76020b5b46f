package wal

import (
	"bufio"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

const (
	// damagedDirName is the directory beside the segments that keeps the files of the newest repair.
	damagedDirName = "log-damaged"
	// rewriteName is the name of a segment while a repair writes it.
	rewriteName = ".segment.tmp"
	// maxRewrite bounds such a segment, in bytes, because its offsets have 32 bits.
	maxRewrite = 3 << 30
)

// writeSegment writes the entries up to last to a new segment that is not sealed, durably. The
// file gets its name only when it is complete. It is larger than info.SizeLimit if necessary.
func writeSegment(dir string, info segmentInfo, last uint64, read func(uint64, *raft.Log) error) (s segment, err error) {
	temporary := filepath.Join(dir, rewriteName)
	path := filepath.Join(dir, info.fileName())
	file, err := createSegment(temporary, int64(info.SizeLimit))
	if err == nil {
		s, err = fillSegment(file, info, last, read)
		err = errors.Join(err, file.Close())
	}

	if err == nil {
		err = os.Rename(temporary, path)
	}
	if err == nil {
		err = durable.SyncDir(dir)
	}
	if err == nil {
		s.file, err = os.OpenFile(path, os.O_RDWR, 0)
	}
	if err != nil {
		_ = os.Remove(temporary) // otherwise Open removes it
		return s, fmt.Errorf("write a repaired log segment: %w", err)
	}
	return s, nil
}

// fillSegment writes each entry as a batch of its own, so that later damage affects few of them.
func fillSegment(file *os.File, info segmentInfo, last uint64, read func(uint64, *raft.Log) error) (s segment, err error) {
	s.segmentInfo = info
	s.SizeLimit = math.MaxUint32 // so that encode does not seal it
	out := bufio.NewWriterSize(file, scanBuffer)
	var b batch

	for index := info.BaseIndex; index <= last; index++ {
		var l raft.Log
		if err := read(index, &l); err != nil {
			return s, fmt.Errorf("entry %d: %w", index, err)
		}
		if l.Index != index {
			return s, fmt.Errorf("%w: got entry %d, expected %d", errGap, l.Index, index)
		}

		if b, err = s.encode(b.bytes, []*raft.Log{&l}, false); err != nil {
			return s, err
		}
		if _, err := out.Write(b.bytes); err != nil {
			return s, err
		}
		s.recordBatch(b)
		if s.end > maxRewrite {
			return s, errors.New("the log is too large")
		}
	}

	s.SizeLimit = max(info.SizeLimit, uint32(s.end)+frameHeaderLen)
	if err := out.Flush(); err != nil {
		return s, err
	}
	if err := allocate(file, int64(s.SizeLimit)); err != nil {
		return s, err
	}
	return s, file.Sync()
}

// setAside keeps damaged files in place of those of the previous repair, and returns their
// directory. It returns "" if it could keep none, which must not prevent a repair.
func setAside(dir string, paths ...string) (kept string) {
	aside := filepath.Join(dir, damagedDirName)
	if len(paths) == 0 || os.RemoveAll(aside) != nil || durable.MkdirAll(aside, 0o700) != nil {
		return ""
	}
	for _, path := range paths {
		to := filepath.Join(aside, filepath.Base(path))
		if os.Link(path, to) == nil {
			kept = aside
		} else if data, err := os.ReadFile(path); err == nil && durable.WriteFile(to, data, 0o600) == nil {
			kept = aside
		}
	}
	return kept
}
