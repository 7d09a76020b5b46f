package boltfile

import (
	"errors"
	"fmt"
	"hash/fnv"
	"io"

	"go.etcd.io/bbolt"
)

const (
	magic   = 0xED0CDAED
	version = 2
	// metaSize counts the bytes after the page header: magic 4, version 4, page size 4, flags 4, header of
	// the root bucket 16, free list 8, pages 8, transaction 8, checksum 8.
	metaSize = 64

	minPageSize = 1 << 10
	maxPageSize = 16 << 20

	// NoFreelist is the Freelist of a file that stores none.
	NoFreelist = 1<<64 - 1
)

// Meta is the content of a meta page.
type Meta struct {
	PageSize       int64
	Root, Freelist uint64 // page IDs
	Pages          uint64 // how many pages the file has, including free ones
	Txn            uint64 // ID of the transaction that wrote it
	raw            [metaSize]byte
}

func metaSum(b []byte) uint64 {
	h := fnv.New64a()
	h.Write(b[:metaSize-8])
	return h.Sum64()
}

// ParseMeta decodes a meta page, even a damaged one. ok reports whether bbolt accepts it. bbolt does not
// check the page size.
func ParseMeta(page []byte) (m Meta, ok bool) {
	if len(page) < HeaderSize+metaSize {
		return m, false
	}

	m.raw = [metaSize]byte(page[HeaderSize:])
	b := m.raw[:]
	u32 := native.Uint32
	u64 := native.Uint64
	m.PageSize = int64(u32(b[8:]))
	m.Root = u64(b[16:])
	m.Freelist = u64(b[32:])
	m.Pages = u64(b[40:])
	m.Txn = u64(b[48:])
	return m, u32(b) == magic && u32(b[4:]) == version && u64(b[56:]) == metaSum(b)
}

// encode returns the used bytes of meta page 0 or 1. It preserves the fields that Meta does not decode.
func (m Meta) encode(id uint64) Page {
	p := append(make(Page, HeaderSize), m.raw[:]...)
	p.setHeader(id, typeMeta, 0, int(m.PageSize))
	b := p[HeaderSize:]
	native.PutUint32(b, magic)
	native.PutUint32(b[4:], version)
	native.PutUint32(b[8:], uint32(m.PageSize))
	native.PutUint64(b[16:], m.Root)
	native.PutUint64(b[32:], m.Freelist)
	native.PutUint64(b[40:], m.Pages)
	native.PutUint64(b[48:], m.Txn)
	native.PutUint64(b[56:], metaSum(b))
	return p
}

// NewestMeta returns the meta page that bbolt will use: the newest one that is intact. The other
// may be half written if a process was killed. bbolt takes the page size from the first intact one.
func NewestMeta(f io.ReaderAt) (newest Meta, err error) {
	found := false
	// The second meta page is one page into the file. The page size is not known yet, so try each power of two.
	for offset := int64(0); offset <= maxPageSize; offset = max(minPageSize, 2*offset) {
		page := make([]byte, HeaderSize+metaSize)
		if _, err := f.ReadAt(page, offset); err != nil {
			break // the end of the file
		}
		m, ok := ParseMeta(page)
		if !ok || (found && offset != newest.PageSize) {
			continue
		}

		validSize := m.PageSize >= minPageSize && m.PageSize <= maxPageSize && m.PageSize&(m.PageSize-1) == 0
		inPlace := offset == 0 || offset == m.PageSize
		if !validSize || !inPlace {
			return newest, damage{offset, fmt.Sprintf("a meta page has the invalid page size %d", m.PageSize)}
		}
		if !found || m.Txn > newest.Txn {
			newest = m
			found = true
		}
	}

	if !found {
		return newest, damage{0, "both meta pages are invalid"}
	}
	return newest, nil
}

// CheckMeta checks that an open file has an intact meta page of transaction txn or a later one. Otherwise
// bbolt would silently continue from the commit before. No commit may run during the call.
func CheckMeta(db *bbolt.DB, txn uint64) error {
	return Guard(func() error {
		size := int64(db.Info().PageSize)
		data := mapping(db, 2*size)
		for _, page := range [][]byte{data[:size], data[size:]} {
			if m, ok := ParseMeta(page); ok && m.Txn >= txn {
				return nil
			}
		}
		return damage{int64(txn%2) * size, fmt.Sprintf("the meta page of transaction %d is invalid", txn)}
	})
}

// MetaPages returns the two meta pages that a copy of a transaction begins with. The file has the rest.
func MetaPages(tx *bbolt.Tx) ([]byte, error) {
	head := &headWriter{want: FirstPage * tx.DB().Info().PageSize}
	switch _, err := tx.WriteTo(head); {
	case errors.Is(err, io.EOF):
		return nil, Damagef("the file is truncated")
	case !errors.Is(err, errHeadDone):
		return nil, err
	}
	return head.data, nil
}

// errHeadDone stops bbolt's copy after the meta pages.
var errHeadDone = errors.New("both meta pages were read")

type headWriter struct {
	data []byte
	want int
}

func (h *headWriter) Write(p []byte) (int, error) {
	if len(h.data) == h.want {
		return 0, errHeadDone
	}
	h.data = append(h.data, p...)
	return len(p), nil
}
