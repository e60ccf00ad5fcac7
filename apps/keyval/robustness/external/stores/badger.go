package main

import (
	"encoding/binary"
	"errors"

	"github.com/dgraph-io/badger/v4"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// badgerStore is a minimal log store on badger: one key per entry or value, and one
// transaction per call. It exists only to evaluate badger.
type badgerStore struct{ db *badger.DB }

// Key prefixes. An entry's key continues with its index, and a value's key with its name.
const (
	entryKeys = 'l'
	valueKeys = 's'
)

// openBadger opens badger with synchronous writes, which are off by default.
func openBadger(dir string, _ logstore.Options) (logstore.Store, error) {
	db, err := badger.Open(badger.DefaultOptions(dir).WithSyncWrites(true).WithLogger(nil))
	if err != nil {
		return nil, err
	}
	return badgerStore{db}, nil
}

func entryKey(index uint64) []byte { return binary.BigEndian.AppendUint64([]byte{entryKeys}, index) }

func (s badgerStore) Close() error { return s.db.Close() }

func (s badgerStore) FirstIndex() (uint64, error) { return s.end(false) }

func (s badgerStore) LastIndex() (uint64, error) { return s.end(true) }

func (s badgerStore) end(last bool) (index uint64, err error) {
	return index, s.db.View(func(tx *badger.Txn) error {
		it := tx.NewIterator(badger.IteratorOptions{Reverse: last, Prefix: []byte{entryKeys}})
		defer it.Close()
		from := entryKey(0)
		if last {
			from = entryKey(1<<64 - 1)
		}
		if it.Seek(from); it.Valid() {
			index = binary.BigEndian.Uint64(it.Item().Key()[1:])
		}
		return nil
	})
}

func (s badgerStore) GetLog(index uint64, l *raft.Log) error {
	value, err := s.get(entryKey(index))
	if errors.Is(err, badger.ErrKeyNotFound) {
		return raft.ErrLogNotFound
	}
	if err != nil {
		return err
	}
	return decodeEntry(index, value, l)
}

func (s badgerStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s badgerStore) StoreLogs(logs []*raft.Log) error {
	return s.db.Update(func(tx *badger.Txn) error {
		for _, l := range logs {
			if err := tx.Set(entryKey(l.Index), encodeEntry(l)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s badgerStore) DeleteRange(low, high uint64) error {
	return s.db.Update(func(tx *badger.Txn) error {
		it := tx.NewIterator(badger.IteratorOptions{Prefix: []byte{entryKeys}})
		defer it.Close()
		for it.Seek(entryKey(low)); it.Valid(); it.Next() {
			key := it.Item().KeyCopy(nil)
			if binary.BigEndian.Uint64(key[1:]) > high {
				return nil
			}
			if err := tx.Delete(key); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s badgerStore) Set(key, value []byte) error {
	return s.db.Update(func(tx *badger.Txn) error {
		return tx.Set(append([]byte{valueKeys}, key...), append([]byte{}, value...))
	})
}

func (s badgerStore) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

func (s badgerStore) Get(key []byte) ([]byte, error) {
	value, err := s.get(append([]byte{valueKeys}, key...))
	if errors.Is(err, badger.ErrKeyNotFound) {
		return nil, errNoValue
	}
	return value, err
}

func (s badgerStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}

func (s badgerStore) get(key []byte) (value []byte, err error) {
	return value, s.db.View(func(tx *badger.Txn) error {
		item, err := tx.Get(key)
		if err == nil {
			value, err = item.ValueCopy([]byte{})
		}
		return err
	})
}
