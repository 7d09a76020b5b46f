package boltfile

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// FreelistTxStep is how much the transaction ID rises when Check stores a free list. It is odd, because the two
// meta pages alternate, and so large that the commits of another program cannot be mistaken for it.
const FreelistTxStep = 1<<16 + 1

// freelistOverflowCount as the count of a free list means that the real count precedes the page IDs.
const freelistOverflowCount = 0xFFFF

// checkFreelist checks the free list, if the file has one. It must not contain pages that are in use,
// because bbolt would overwrite them.
func (w *walk) checkFreelist() error {
	id := w.Freelist
	if id == NoFreelist {
		return nil
	}

	p, err := w.reach(ref{id: id})
	if err != nil {
		return err
	}
	if p.Type() != typeFreelist {
		return w.damaged(id, "type %#x is not a freelist", p.Type())
	}

	list := p[HeaderSize:]
	count := uint64(p.Count())
	if count == freelistOverflowCount {
		list, count = list[8:], native.Uint64(list)
	}
	if count > uint64(len(list)/8) {
		return w.damaged(id, "invalid freelist with %d pages", count)
	}

	last := uint64(0)
	for ; count > 0; count-- {
		free := native.Uint64(list)
		if free <= last {
			return w.damaged(id, "free page %d is out of order", free)
		}
		if err := w.claim(id, free, 1); err != nil {
			return err
		}
		list = list[8:]
		last = free
	}
	return nil
}

// storeFreelist writes the free list that the walk has found. Without one, bbolt reads all pages three
// times to open a file. If the disk is full, bbolt has to do that, and listed is false.
//
// The order is that of bbolt's commits: first the list, on free pages, and then the meta page that
// references it. After a crash in between, the file is unchanged. The next commit drops the list.
func (w *walk) storeFreelist(f *os.File) (listed bool, err error) {
	m, page := w.placeFreelist(w.free())
	err = durable.WriteAt(f, page, int64(m.Freelist)*m.PageSize)
	if errors.Is(err, syscall.ENOSPC) {
		return false, nil
	}
	if err == nil {
		err = durable.WriteAt(f, m.encode(m.Txn%2), int64(m.Txn%2)*m.PageSize)
	}
	if err != nil {
		return false, fmt.Errorf("store the list of free pages: %w", err)
	}
	return true, nil
}

// free returns the pages that nothing references, in order.
func (w *walk) free() (ids []uint64) {
	for id := uint64(FirstPage); id < w.Pages; id++ {
		if !w.seen.Has(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// placeFreelist encodes a free list, and returns it with the Meta that references it. The list takes
// consecutive free pages, or follows the last page.
func (m Meta) placeFreelist(free []uint64) (Meta, Page) {
	// Pages for the header, 8 bytes per ID and 8 for the count of a long list, rounded up.
	pages := (HeaderSize + 8*(len(free)+1) + int(m.PageSize) - 1) / int(m.PageSize)
	if i := firstRun(free, pages); i >= 0 {
		m.Freelist = free[i]
		free = append(free[:i:i], free[i+pages:]...)
	} else {
		m.Freelist = m.Pages
		m.Pages += uint64(pages)
	}
	m.Txn += FreelistTxStep

	page := make(Page, pages*int(m.PageSize))
	page.setHeader(m.Freelist, typeFreelist, min(len(free), freelistOverflowCount), int(m.PageSize))
	list := page[HeaderSize:]
	if len(free) >= freelistOverflowCount {
		native.PutUint64(list, uint64(len(free)))
		list = list[8:]
	}
	for i, id := range free {
		native.PutUint64(list[8*i:], id)
	}
	return m, page
}

// firstRun returns the index of the first of count consecutive numbers in ids, or -1.
func firstRun(ids []uint64, count int) int {
	for i := 0; i+count <= len(ids); i++ {
		if ids[i+count-1] == ids[i]+uint64(count-1) {
			return i
		}
	}
	return -1
}

// EraseFreePages overwrites the free pages of a file with zeros, truncates it after its last page, and
// syncs it. No other transaction may be open.
func EraseFreePages(tx *bbolt.Tx) (err error) {
	f, err := os.OpenFile(tx.DB().Path(), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	zeros := make([]byte, tx.DB().Info().PageSize)
	mapped := NewRSSLimiter(tx)
	for id := FirstPage; int64(id)*int64(len(zeros)) < tx.Size(); id++ {
		page, err := tx.Page(id)
		if err == nil && page.Type == "free" {
			_, err = f.WriteAt(zeros, int64(id)*int64(len(zeros)))
		}
		if err != nil {
			return err
		}
		mapped.Read(len(zeros))
	}

	return errors.Join(f.Truncate(tx.Size()), f.Sync())
}
