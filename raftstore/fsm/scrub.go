package fsm

import (
	"bytes"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// scrubStep is about how many bytes one transaction of a scrub reads.
const scrubStep = 2 << 20

// Scrub verifies the whole state file: its pages, records and digests. It reads in short transactions,
// calls pace between them with the number of bytes read, and stops if that returns an error. Damaged
// values are added to Unreadable. Other damage halts the Machine. Safe for concurrent use.
func (m *Machine) Scrub(pace func(bytes int) error) error {
	var offset int64
	var keys keyScrub
	buf := make([]byte, scrubStep)

	// Each part continues at a key, so it survives commits and a replacement of the file.
	for _, part := range []func(f *stateFile) (read int, more bool, err error){
		func(f *stateFile) (int, bool, error) { return f.reread(&offset, buf) },
		(*stateFile).scrubBuckets,
		keys.step,
	} {
		if err := m.scrubPart(part, pace); err != nil {
			return err
		}
	}
	return nil
}

// scrubPart repeats step until it reports no more work, and calls pace after each step.
func (m *Machine) scrubPart(step func(*stateFile) (read int, more bool, err error), pace func(bytes int) error) error {
	mapped := boltfile.RSSLimiter{Unmap: func() { m.file.Load().unmap() }}
	for more := true; more; {
		var read int
		err := m.read(func(f *stateFile) error {
			err := f.classify(boltfile.Guard(func() (err error) {
				read, more, err = step(f)
				return err
			}))
			if m.file.Load() != f {
				return kv.ErrClosed // the step is repeated on the new file
			}
			return m.haltOnDamage(err)
		})
		if err != nil {
			return err
		}

		mapped.Read(read)
		if err := pace(read); err != nil {
			return err
		}
	}
	return nil
}

// reread replaces the next len(buf) bytes of the file in the kernel's cache by what the disk has. Otherwise the
// scrub would verify the cache.
func (f *stateFile) reread(offset *int64, buf []byte) (read int, more bool, err error) {
	err = f.view(func(tx *bbolt.Tx) error {
		end := min(*offset+int64(len(buf)), tx.Size())
		if *offset < end {
			read = int(boltfile.Reload(tx, f.path, *offset, end, buf))
			more = true
			*offset = end
		}
		return nil
	})
	return read, more, err
}

// scrubBuckets verifies the newest meta page, and everything but the key bucket.
func (f *stateFile) scrubBuckets() (read int, more bool, err error) {
	if err := f.scrubMeta(); err != nil {
		return 0, false, err
	}

	err = f.view(func(tx *bbolt.Tx) error {
		c, err := boltfile.NewChecker(tx)
		if err != nil {
			return err
		}

		err = tx.ForEach(func(name []byte, _ *bbolt.Bucket) error {
			if bytes.Equal(name, kv.BucketKey) {
				return nil
			}
			return c.Keys(name, nil, nil, false)
		})
		read = c.Bytes()
		if err != nil {
			return err
		}

		return digest.Verify(tx)
	})
	return read, false, err
}

func (f *stateFile) scrubMeta() error {
	f.commitMu.Lock()
	defer f.commitMu.Unlock()
	if f.closed {
		return kv.ErrClosed
	}
	return boltfile.CheckMeta(f.db.Load(), f.txn)
}

// A keyScrub verifies the key bucket. It takes turns between the pages and the records in them, so that a file that is larger
// than the page cache is read from the disk only once.
type keyScrub struct {
	nextPage    []byte // the first key whose page is not checked
	pagesDone   bool
	lastRecord  []byte
	recordsDone bool
}

// step reports the bytes that it has read only for records, because they are the same as those of the pages.
func (s *keyScrub) step(f *stateFile) (read int, more bool, err error) {
	pagesAreBehind := s.recordsDone || bytes.Compare(s.nextPage, s.lastRecord) <= 0
	if pagesAreBehind && !s.pagesDone {
		err = f.view(s.checkPages)
	} else if !s.recordsDone {
		read, err = s.checkRecords(f)
	}
	return read, !s.pagesDone || !s.recordsDone, err
}

func (s *keyScrub) checkRecords(f *stateFile) (read int, err error) {
	last, read, _, err := f.keys.Scrub(s.lastRecord)
	if err == nil {
		s.lastRecord = last
		s.recordsDone = last == nil
	}
	return read, err
}

// checkPages checks the next pages. A scan of the records does not read the keys in branches, but a lookup does.
func (s *keyScrub) checkPages(tx *bbolt.Tx) error {
	c, err := boltfile.NewChecker(tx)
	if err != nil {
		return err
	}

	next, _, err := c.Scan(kv.BucketKey, s.nextPage, scrubStep)
	if err == nil {
		s.nextPage = next
		s.pagesDone = next == nil
	}
	return err
}
