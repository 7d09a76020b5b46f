package diskdamage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// The kinds of faults.
const (
	Flipped     = "flipped bit"
	Zeroed      = "zeroed page"
	Misdirected = "misdirected page"
	Stale       = "stale page"
	Truncated   = "truncation"
)

// The classes of files.
const (
	StateFile = "member/snap/db"
	VoteFile  = "member/wal/log-meta"
	Segment   = "member/wal/*.wal"
	OtherFile = "other"
)

// ClassOf returns the class of a file, given its path in the data directory.
func ClassOf(name string) string {
	switch {
	case name == StateFile, name == VoteFile:
		return name
	case strings.HasSuffix(name, ".wal"):
		return Segment
	}
	return OtherFile
}

// Fault describes one corruption of one file.
type Fault struct {
	Seed        uint64
	Kind, Class string
	Aimed       bool // at a live record of the state file, or at the newest entries of the log
	// Among limits an aimed fault in the state file to the records of keys that match. Members with
	// the same keys and the same Seed then choose the same record.
	Among *regexp.Regexp

	// Inject sets these.
	File      string
	Offset    int
	Hit       Record          // the record at Offset, if any
	Destroyed map[string]bool // the live records that have changed

	size int // of the file
}

func (f Fault) String() string {
	where := fmt.Sprintf("%s at byte %d of %s (%d bytes)", f.Kind, f.Offset, f.File, f.size)
	if rec := f.Hit; rec.End > 0 {
		where += fmt.Sprintf(" (bucket %s, record %q %.30q, byte %d of %d)", rec.Bucket, rec.Key, rec.Value, f.Offset-rec.Start, rec.End-rec.Start)
	}
	return where
}

// Inject damages a file of the data directory dir in place. earlier has former contents of the
// directory, which Stale needs. A fault always changes something: it tries other places until it does.
func (f *Fault) Inject(dir string, earlier []Image) error {
	now, err := ReadImage(dir)
	if err != nil {
		return err
	}

	r := rand.New(rand.NewPCG(f.Seed, 1))
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(now)), func(name string) bool {
		return ClassOf(name) != f.Class || len(now[name].Data) == 0
	})
	if len(names) == 0 {
		return fmt.Errorf("%s has no file of the class %s", dir, f.Class)
	}

	records, err := LiveRecords(now[StateFile].Data)
	if err != nil {
		return err
	}

	for attempt := 0; ; attempt++ {
		if attempt == 200 { // no such page has ever had other contents
			f.Kind = Zeroed
		}

		f.File = pick(r, names...)
		before := now[f.File].Data
		f.Offset = f.chooseOffset(r, before, records)
		if after := f.apply(r, now, earlier); !bytes.Equal(before, after) {
			f.describe(records, before, after)
			return f.write(filepath.Join(dir, f.File), after)
		}
	}
}

func (f *Fault) write(path string, after []byte) error {
	if f.Kind == Truncated {
		return os.Truncate(path, int64(len(after)))
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	from, to := pageAround(f.Offset, len(after))
	_, err = file.WriteAt(after[from:to], int64(from))
	return errors.Join(err, file.Close())
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func pageAround(offset, size int) (from, to int) {
	from = offset - offset%pageSize
	return from, min(from+pageSize, size)
}

func (f *Fault) chooseOffset(r *rand.Rand, data []byte, records []Record) int {
	switch {
	case f.Class == Segment && f.Aimed:
		return len(data) - 1 - r.IntN(min(len(data), pick(r, 256, 4096)))
	case f.Class == StateFile && f.Aimed:
		bucket := "key"
		if f.Among == nil && r.IntN(3) == 0 {
			buckets := map[string]bool{}
			for _, rec := range records {
				buckets[rec.Bucket] = true
			}
			bucket = pick(r, slices.Sorted(maps.Keys(buckets))...)
		}

		rec := pick(r, slices.DeleteFunc(slices.Clone(records), func(rec Record) bool {
			return rec.Bucket != bucket || (f.Among != nil && !f.Among.Match(rec.Value))
		})...)
		return rec.Start + r.IntN(rec.End-rec.Start)
	case f.Class == StateFile && r.IntN(4) == 0: // the meta pages and the headers of pages are small targets
		return pick(r, r.IntN(2), r.IntN(len(data)/pageSize))*pageSize + r.IntN(80)
	case f.Class == StateFile:
		return r.IntN(len(bytes.TrimRight(data, "\x00")))
	}

	return r.IntN(len(data))
}

// apply returns the damaged contents of the file.
func (f *Fault) apply(r *rand.Rand, now Image, earlier []Image) []byte {
	data := slices.Clone(now[f.File].Data)
	from, to := pageAround(f.Offset, len(data))
	replace := func(source []byte, at int) {
		clear(data[from:to])
		copy(data[from:to], source[min(at, len(source)):])
	}

	switch f.Kind {
	case Flipped:
		data[f.Offset] ^= 1 << r.IntN(8)
	case Zeroed:
		clear(data[from:to])
	case Misdirected:
		source := now[f.File].Data
		if len(source) <= pageSize {
			source = now[pick(r, slices.Sorted(maps.Keys(now))...)].Data
		}
		replace(source, r.IntN(len(source)/pageSize+1)*pageSize)
	case Stale:
		if old, ok := pick(r, earlier...)[f.File]; ok {
			replace(old.Data, from)
		}
	case Truncated:
		return data[:pick(r, from, f.Offset)]
	}

	return data
}

func (f *Fault) describe(records []Record, before, after []byte) {
	f.Destroyed = map[string]bool{}
	f.size = len(before)
	if f.Class != StateFile {
		return
	}
	for _, rec := range records {
		if rec.End > len(after) || !bytes.Equal(before[rec.Start:rec.End], after[rec.Start:rec.End]) {
			f.Destroyed[rec.Bucket+"/"+rec.Key] = true
		}
		if rec.Start <= f.Offset && f.Offset < rec.End {
			f.Hit = rec
		}
	}
}
