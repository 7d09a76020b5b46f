package wal

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

const (
	// cacheBytes bounds the cached entries that are on the disk too. A follower that is less
	// than this behind gets its entries from memory.
	cacheBytes = 16 << 20
	// sizeOverhead is roughly how many bytes an entry takes beyond its data, in memory as well
	// as on the disk.
	sizeOverhead = 32
)

// cacheLimit is cacheBytes for this member's memory. With less than half, a follower that keeps up would get its
// entries from the disk.
var cacheLimit = int(max(budget.Scaled(cacheBytes), cacheBytes/2))

// cache holds the newest entries of a log: all that are not on the disk yet, and as many of the
// others as fit. It is worth it because the leader reads each entry once for each follower, and
// a follower reads back what it has just stored. raft's own cache is bounded in entries, but
// here entries are batches of very different sizes. Stored entries never change, so the cache
// does not copy them.
//
// The caller serializes all calls but get.
type cache struct {
	logs  []*raft.Log
	bytes int
	limit int
}

// Size returns the size of an entry, in bytes, as all bounds count it.
func Size(l *raft.Log) int { return len(l.Data) + len(l.Extensions) + sizeOverhead }

// get returns the entry at index, or nil if the cache does not hold it.
func (c *cache) get(index uint64) *raft.Log {
	if len(c.logs) == 0 || index < c.logs[0].Index || index > c.logs[len(c.logs)-1].Index {
		return nil
	}
	return c.logs[index-c.logs[0].Index]
}

// from returns entries from index on: at least one, and more as long as they take no more than
// limit bytes. The slice is valid while those entries are in the log.
func (c *cache) from(index uint64, limit int) []*raft.Log {
	start := int(index - c.logs[0].Index)
	end := start + 1
	for size := Size(c.logs[start]); end < len(c.logs); end++ {
		if size += Size(c.logs[end]); size > limit {
			break
		}
	}
	return c.logs[start:end:end]
}

// add appends an entry, which must follow the last one.
func (c *cache) add(l *raft.Log) {
	c.logs = append(c.logs, l)
	c.bytes += Size(l)
}

// evict removes the oldest entries up to index, until the rest is within the limit.
func (c *cache) evict(index uint64) {
	drop := 0
	for c.bytes > c.limit && drop < len(c.logs) && c.logs[drop].Index <= index {
		c.bytes -= Size(c.logs[drop])
		c.logs[drop] = nil
		drop++
	}
	c.logs = c.logs[drop:]
}

// dropHead removes the entries below index.
func (c *cache) dropHead(index uint64) {
	for len(c.logs) > 0 && c.logs[0].Index < index {
		c.bytes -= Size(c.logs[0])
		c.logs[0] = nil
		c.logs = c.logs[1:]
	}
}

// dropTail removes the entries from index on. Later entries get a new array, because a caller
// may still read a slice of the old one.
func (c *cache) dropTail(index uint64) {
	for n := len(c.logs); n > 0 && c.logs[n-1].Index >= index; n-- {
		c.bytes -= Size(c.logs[n-1])
		c.logs = c.logs[:n-1]
	}
	c.logs = slices.Clip(c.logs)
}
