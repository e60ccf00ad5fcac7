package main

import (
	"errors"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
)

// openUndeletable opens a bolt store that cannot truncate its log.
func openUndeletable(dir string, o logstore.Options) (logstore.Store, error) {
	store, err := boltstore.Open(dir, o)
	return undeletable{store}, err
}

type undeletable struct{ logstore.Store }

func (undeletable) DeleteRange(_, _ uint64) error { return errors.New("not implemented") }

// openUnsynced opens a bolt store that keeps new entries in memory until another call needs them.
func openUnsynced(dir string, o logstore.Options) (logstore.Store, error) {
	store, err := boltstore.Open(dir, o)
	return &unsynced{Store: store}, err
}

type unsynced struct {
	logstore.Store
	mu      sync.Mutex
	pending []*raft.Log
}

func (u *unsynced) StoreLogs(logs []*raft.Log) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, l := range logs {
		own := *l
		own.Data, own.Extensions = slices.Clone(l.Data), slices.Clone(l.Extensions)
		u.pending = append(u.pending, &own)
	}
	return nil
}

func (u *unsynced) flushed() logstore.Store {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.pending) > 0 {
		if err := u.Store.StoreLogs(u.pending); err != nil {
			panic(err)
		}
	}
	u.pending = nil
	return u.Store
}

func (u *unsynced) StoreLog(l *raft.Log) error         { return u.StoreLogs([]*raft.Log{l}) }
func (u *unsynced) GetLog(i uint64, l *raft.Log) error { return u.flushed().GetLog(i, l) }
func (u *unsynced) FirstIndex() (uint64, error)        { return u.flushed().FirstIndex() }
func (u *unsynced) LastIndex() (uint64, error)         { return u.flushed().LastIndex() }
func (u *unsynced) DeleteRange(low, high uint64) error { return u.flushed().DeleteRange(low, high) }
func (u *unsynced) Close() error                       { return u.flushed().Close() }
