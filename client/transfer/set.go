package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/client/revert"
)

const (
	maxSize = 256 << 20 // bytes of a file, and of the names and values of a Set
	// maxParent bounds the path of a nested map, in bytes, because each of its keys repeats it.
	maxParent = 1024
	// putAdvice is for a valid file that cannot be split into keys.
	putAdvice = "store the file as one value with conclave put KEY <FILE"
)

var (
	errTooLarge = fmt.Errorf("the data exceeds %d MiB; transfer it in parts, by narrower prefixes", maxSize>>20)
	errEmpty    = errors.New("it contains no keys")
	errNotMap   = errors.New("it is not a map of keys to values")
	errTooDeep  = errors.New("very deep nesting is not supported, nor is a YAML alias that contains itself")
)

// Options select the keys of a source.
type Options struct {
	Locks    bool // include the keys of locks and elections
	Leased   bool // include the other keys that have a lease
	Document int  // the YAML document to read, from 1; with 0, there must be only one
}

// A Set has values by name. A name is a key without its prefix.
type Set struct {
	Values  map[string]string
	Flagged int  // keys in Values that had flags in Consul
	Locks   int  // keys of locks and elections that were left out
	Leased  int  // other keys with a lease that were left out
	Partial bool // the source is a dump that may lack keys of its range

	DroppedTags map[int]bool // the lines of a YAML file that have a tag whose meaning is lost

	opts         Options
	size         int
	fromConsul   bool
	nestedHeader bool // the source has a map named header, which an export never has
}

func newSet(opts Options) *Set {
	return &Set{Values: map[string]string{}, DroppedTags: map[int]bool{}, opts: opts}
}

func (s *Set) add(name, value string) error {
	if _, ok := s.Values[name]; ok {
		return fmt.Errorf("duplicate key %q", name)
	}
	if s.size += len(name) + len(value); s.size > maxSize {
		return errTooLarge
	}
	s.Values[name] = value
	return nil
}

// addLeased leaves out a key with a lease unless the options include it, because it would never expire after an import.
func (s *Set) addLeased(name, value string, isLock bool) error {
	switch {
	case isLock && !s.opts.Locks:
		s.Locks++
	case !isLock && !s.opts.Leased:
		s.Leased++
	default:
		return s.add(name, value)
	}
	return nil
}

// leaseInKey returns the last segment of a key as a hexadecimal ID, or 0. The key of a lock or an election
// has its own lease there.
func leaseInKey(key string) int64 {
	slash := strings.LastIndexByte(key, '/')
	id, err := strconv.ParseInt(key[slash+1:], 16, 64)
	if slash < 0 || err != nil {
		return 0
	}
	return id
}

// enterMap is called with the path of each map of a file, before its keys are added.
func (s *Set) enterMap(path string) error {
	if len(path) > maxParent {
		return errTooDeep
	}
	s.nestedHeader = s.nestedHeader || path == etcdHeader
	return nil
}

func (s *Set) checkNotEmpty() error {
	switch {
	case len(s.Values) > 0:
		return nil
	case s.Leased > 0:
		return fmt.Errorf("%w without a lease; see --leased-keys", errEmpty)
	case s.Locks > 0:
		return fmt.Errorf("%w except those of locks and elections; see --include-locks", errEmpty)
	}
	return errEmpty
}

func (s *Set) names() []string { return slices.Sorted(maps.Keys(s.Values)) }

// Collect reads a scan of the keys with a prefix. It refuses an empty one.
func Collect(prefix string, scan revert.Scan, opts Options) (*Set, error) {
	s := newSet(opts)
	kv, err := scan()
	for ; kv != nil; kv, err = scan() {
		name := string(kv.Key[len(prefix):])
		value := string(kv.Value)
		if kv.Lease == 0 {
			err = s.add(name, value)
		} else {
			err = s.addLeased(name, value, leaseInKey(string(kv.Key)) == kv.Lease)
		}
		if err != nil {
			return nil, err
		}
	}
	return s, cmp.Or(err, s.checkNotEmpty())
}

// Scan is the inverse of Collect.
func (s *Set) Scan(prefix string) revert.Scan {
	names := s.names()
	return func() (kv *mvccpb.KeyValue, _ error) {
		if len(names) > 0 {
			kv = &mvccpb.KeyValue{Key: []byte(prefix + names[0]), Value: []byte(s.Values[names[0]])}
			names = names[1:]
		}
		return kv, nil
	}
}
