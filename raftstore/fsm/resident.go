package fsm

import "go.etcd.io/bbolt"

// residentStep is how many bytes of a mapped file a single pass reads before it unmaps the pages.
const residentStep = 32 << 20

// unmapEvery is how many bytes are committed before the pages of the file in use are unmapped.
const unmapEvery = 16 << 20

// unmapAfter counts the bytes of a commit, and unmaps the pages after each unmapEvery. Commits and reads map
// pages that are rarely needed again, so the resident memory would grow to the size of the file. The caller
// holds commits.
func (f *stateFile) unmapAfter(bytes int64) {
	if f.written += bytes; f.written >= unmapEvery {
		f.written = 0
		f.unmap()
	}
}

// unmap unmaps the pages of the file. After an error the process only takes more memory.
func (f *stateFile) unmap() {
	_ = f.view(func(tx *bbolt.Tx) error { return forgetPages(tx.DB(), tx.Size()) })
}

// resident bounds the resident memory of a process that reads a whole mapped file once. The
// pages stay in the kernel's cache.
type resident struct {
	bytes  int
	forget func()
}

// residentOf returns a resident for reading the file of a transaction.
func residentOf(tx *bbolt.Tx) *resident {
	return &resident{forget: func() {
		_ = forgetPages(tx.DB(), tx.Size()) // after an error the process only takes more memory
	}}
}

// read counts bytes that were read, and unmaps the pages after each residentStep.
func (r *resident) read(bytes int) {
	if r.bytes += bytes; r.bytes >= residentStep {
		r.bytes = 0
		r.forget()
	}
}
