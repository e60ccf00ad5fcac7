package main

import (
	"fmt"
	"os"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
)

// openRecording opens a bolt store that prints each key that is read or written, with its type. It has no
// optional interfaces.
func openRecording(dir string, o logstore.Options) (logstore.Store, error) {
	store, err := boltstore.Open(dir, o)
	if err != nil {
		return nil, err
	}
	return recording{store}, nil
}

type recording struct{ logstore.Store }

func record(kind string, key []byte) { fmt.Fprintf(os.Stderr, "stable %s %s\n", kind, key) }

func (r recording) Get(key []byte) ([]byte, error) {
	record("bytes", key)
	return r.Store.Get(key)
}

func (r recording) Set(key, value []byte) error {
	record("bytes", key)
	return r.Store.Set(key, value)
}

func (r recording) GetUint64(key []byte) (uint64, error) {
	record("number", key)
	return r.Store.GetUint64(key)
}

func (r recording) SetUint64(key []byte, value uint64) error {
	record("number", key)
	return r.Store.SetUint64(key, value)
}
