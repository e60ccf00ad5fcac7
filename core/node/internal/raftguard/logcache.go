package raftguard

import (
	"sync"

	"github.com/hashicorp/raft"
)

// logCacheBytes bounds the data that a logCache holds. A follower that is further
// behind is sent what the store reads, which is mostly in the kernel's page cache.
const logCacheBytes = 8 << 20

// logCache is a log store that also keeps its newest entries in memory. Unlike raft.LogCache, it is
// bounded in bytes and copies the entries, because Raft's own are embedded in futures and would
// keep their responses alive. This file can be deleted when raft.LogCache does the same.
type logCache struct {
	raft.LogStore
	maxEntries int // in the cache

	mu      sync.RWMutex
	entries []raft.Log // contiguous
	bytes   int        // of their data
}

// IsMonotonic implements raft.MonotonicLogStore.
func (c *logCache) IsMonotonic() bool {
	store, ok := c.LogStore.(raft.MonotonicLogStore)
	return ok && store.IsMonotonic()
}

func (c *logCache) GetLog(index uint64, log *raft.Log) error {
	c.mu.RLock()
	if n := len(c.entries); n > 0 && index >= c.entries[0].Index && index-c.entries[0].Index < uint64(n) {
		*log = c.entries[index-c.entries[0].Index]
		c.mu.RUnlock()
		return nil
	}
	c.mu.RUnlock()
	return c.LogStore.GetLog(index, log)
}

func (c *logCache) StoreLog(log *raft.Log) error { return c.StoreLogs([]*raft.Log{log}) }

func (c *logCache) StoreLogs(logs []*raft.Log) error {
	if err := c.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		if n := len(c.entries); n > 0 && l.Index != c.entries[n-1].Index+1 {
			c.clear()
		}
		c.entries = append(c.entries, *l)
		c.bytes += len(l.Data)
		for len(c.entries) > c.maxEntries || c.bytes > logCacheBytes && len(c.entries) > 1 {
			c.bytes -= len(c.entries[0].Data)
			c.entries[0] = raft.Log{} // or the backing array would keep it alive
			c.entries = c.entries[1:]
		}
	}
	return nil
}

// DeleteRange deletes entries at one end of the log.
func (c *logCache) DeleteRange(first, last uint64) error {
	c.mu.Lock()
	if n := len(c.entries); n > 0 && last >= c.entries[0].Index && first <= c.entries[n-1].Index {
		c.clear()
	}
	c.mu.Unlock()
	return c.LogStore.DeleteRange(first, last)
}

func (c *logCache) clear() { c.entries, c.bytes = nil, 0 }
