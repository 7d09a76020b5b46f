package branch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
)

// A Store is a location of backups.
type Store struct {
	segment.Store
	// Name is the directory or the URL. It has no secrets.
	Name string
	// Own says that each host has its own store at this location, such as a local directory.
	Own bool
	// Directory is its path, or "" for a bucket.
	Directory string
	// File, if set in the source of a restore, is the snapshot to restore. The other backups are only evidence.
	File *File

	// perMember says that it is a directory that is not declared as shared, so it may have copies of the
	// files of several members' own directories.
	perMember bool
}

// StoreOf returns the store that was opened for a location.
func StoreOf(s backup.Store, location string) (Store, error) {
	objects, err := segment.StoreOf(s)
	store := Store{Store: objects, Name: location, Directory: backup.Directory(s)}
	if dir := store.Directory; dir != "" {
		_, own, openErr := backup.OpenStore(location, "")
		store.Name = dir
		store.perMember = own || openErr != nil // OpenStore rejects a relative path
	}
	return store, err
}

// A Listing is the content of one store.
type Listing struct {
	Store Store
	// At is when it was listed.
	At time.Time
	segment.Catalog
	Records []Record
	Claims  []Claim
	// Damaged has the names of the records and claims that are corrupt.
	Damaged []string
}

// Read lists the stores, and returns their tree. The first store is the source of a restore.
func Read(ctx context.Context, stores ...Store) (*Tree, error) {
	listings := make([]Listing, len(stores))
	var parents []string
	for i, s := range stores {
		l := &listings[i]
		var err error
		l.Store = s
		l.At = time.Now()
		if i > 0 && s.Name == stores[0].Name {
			l.Catalog = listings[0].Catalog
		} else if l.Catalog, err = segment.List(ctx, s); err != nil {
			return nil, fmt.Errorf("list %s: %w", s.Name, err)
		}
		parents = append(parents, l.parents()...)
	}

	slices.Sort(parents)
	for i := range listings {
		if err := listings[i].load(ctx, slices.Compact(slices.Clone(parents)), map[string]Record{}); err != nil {
			return nil, err
		}
	}
	return New(listings...), nil
}

// parents returns the branch IDs that may have a claim: those with a listed one, and those with snapshots,
// because a stale listing may omit a claim.
func (l *Listing) parents() (ids []string) {
	if f := l.Store.File; f != nil {
		ids = append(ids, f.Record.ID)
	}
	for _, h := range backup.Histories(l.Snapshots) {
		ids = append(ids, idOf(h.Newest().Name))
	}
	for _, name := range l.Others {
		if name, ok := strings.CutSuffix(name, claimSuffix); ok && idPattern().MatchString(strings.TrimPrefix(name, claimPrefix)) {
			ids = append(ids, strings.TrimPrefix(name, claimPrefix))
		}
	}
	return ids
}

// load reads the listed records, and the claims on the given parents. cache holds the records by name.
func (l *Listing) load(ctx context.Context, parents []string, cache map[string]Record) error {
	for _, name := range l.Others {
		if !strings.HasPrefix(name, recordPrefix) || !strings.HasSuffix(name, ".json") {
			continue
		}
		if r, ok := cache[name]; ok {
			l.Records = append(l.Records, r)
			continue
		}

		r, err := readRecord(ctx, l.Store, name)
		if err == nil {
			l.Records = append(l.Records, r)
			cache[name] = r
		} else if err := l.skip(name, err); err != nil {
			return err
		}
	}

	for _, parent := range parents {
		c, err := readClaim(ctx, l.Store, parent)
		if err == nil {
			l.Claims = append(l.Claims, c)
		} else if err := l.skip(claimName(parent), err); err != nil {
			return err
		}
	}
	return nil
}

// skip passes over an object that is missing or damaged. It returns any other error of reading it.
func (l *Listing) skip(name string, err error) error {
	switch {
	case errors.Is(err, errDamaged):
		l.Damaged = append(l.Damaged, name)
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("read %s in %s: %w", name, l.Store.Name, err)
	}
	return nil
}

// Objects returns a store for reading the objects of all stores of the tree. It is for one goroutine.
func (t *Tree) Objects() segment.Store {
	u := &unionStore{Store: t.listings[0].Store}
	for _, l := range t.listings[1:] {
		if l.Store.Name != t.listings[0].Store.Name {
			u.others = append(u.others, l.Store)
		}
	}
	return u
}

// unionStore reads from several stores. Its listing is not in order.
type unionStore struct {
	Store
	others []Store
}

func (u *unionStore) ListFrom(ctx context.Context, prefix, after string, each func(string, int64) bool) error {
	err := u.Store.ListFrom(ctx, prefix, after, each)
	for _, s := range u.others {
		err = errors.Join(err, s.ListFrom(ctx, prefix, after, each))
	}
	return err
}

// OpenObject first tries the store that had the previous object.
func (u *unionStore) OpenObject(ctx context.Context, name string) (io.ReadCloser, error) {
	body, err := u.Store.OpenObject(ctx, name)
	for i := 0; i < len(u.others) && errors.Is(err, fs.ErrNotExist); i++ {
		u.Store, u.others[i] = u.others[i], u.Store
		body, err = u.Store.OpenObject(ctx, name)
	}
	return body, err
}
