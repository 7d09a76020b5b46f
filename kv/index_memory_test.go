package kv

import (
	"bytes"
	"testing"
)

// A member that is being repaired has other records at the same revisions.
func TestShare_onlyIdenticalEntries(t *testing.T) {
	at := revision{main: 5}
	entryWith := func(rev revision, key, value string) *entry {
		return newEntry(rev, &record{key: []byte(key), value: []byte(value)})
	}
	plain := entryWith(at, "a", "1")
	withHistory := entryWith(at, "h", "1").addOlder(revision{main: 2})

	index := tree{root: newLeaf(1), edit: 1}
	for _, e := range []*entry{plain, withHistory} {
		index.upsert(e.key(), func(*entry) *entry { return e })
	}
	l := loader{s: &Store{opts: Options{Share: &View{state{root: index.root}}}}}

	if l.share(entryWith(at, "a", "1")) != plain {
		t.Error("an identical entry is not shared")
	}
	for name, e := range map[string]*entry{
		"key":          entryWith(at, "b", "1"),
		"value":        entryWith(at, "a", "2"),
		"revision":     entryWith(revision{main: 6}, "a", "1"),
		"sub revision": entryWith(revision{main: 5, sub: 1}, "a", "1"),
		"history":      entryWith(at, "h", "1"),
	} {
		if l.share(e) != e {
			t.Errorf("an entry with another %s is shared", name)
		}
	}
}

func TestShare_encodingOfALongKeyWithHistory(t *testing.T) {
	long := &record{key: bytes.Repeat([]byte("k"), minSharedEncoding)}
	inUse := newEntry(revision{main: 5}, long).addOlder(revision{main: 2})
	index := tree{root: newLeaf(1), edit: 1}
	index.upsert(inUse.key(), func(*entry) *entry { return inUse })
	l := loader{s: &Store{opts: Options{Share: &View{state{root: index.root}}}}}

	loaded := l.share(newEntry(revision{main: 5}, long)).addOlder(revision{main: 3})
	if &loaded.enc()[0] != &inUse.enc()[0] {
		t.Error("the encoding is in memory twice")
	}
	if len(loaded.old()) != 1 || loaded.oldest().main != 3 || loaded.rev() != inUse.rev() {
		t.Errorf("loaded revision %v with the history %v, want 5 after 3", loaded.rev(), loaded.old())
	}
	if len(inUse.old()) != 1 || inUse.oldest().main != 2 {
		t.Errorf("the history in use has changed to %v", inUse.old())
	}
}
