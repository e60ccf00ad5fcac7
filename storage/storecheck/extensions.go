package storecheck

import (
	"bytes"
	"os"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// DropsExtensions reports whether a new store below dir returns an entry with other Extensions than it
// got, at once or after reopening. It returns false if the store fails in another way.
func DropsExtensions(dir string, open logstore.Opener, arg string) bool {
	dir, err := os.MkdirTemp(dir, ScratchPrefix)
	if err != nil {
		return false
	}
	defer os.RemoveAll(dir) //nolint:errcheck // it holds one entry
	o := logstore.Options{Arg: arg}
	s, err := open(dir, o)
	if err != nil {
		return false
	}
	want := raft.Log{Index: 1, Term: 1, Type: raft.LogNoop, Extensions: []byte("\x00\xffstorecheck: extensions\x00")}
	differs := func() bool {
		var got raft.Log
		return s.GetLog(want.Index, &got) == nil && !bytes.Equal(got.Extensions, want.Extensions)
	}
	// A store that ignores its directory may already hold a node's log.
	if last, err := s.LastIndex(); err != nil || last != 0 || s.StoreLog(new(want)) != nil {
		_ = s.Close() // the node's own open reports what is wrong
		return false
	}
	drops := differs()
	if s.Close() != nil {
		return drops
	}
	if s, err = open(dir, o); err != nil {
		return drops
	}
	drops = drops || differs()
	_, _ = s.DeleteRange(want.Index, want.Index), s.Close() // for a store whose data is not in dir
	return drops
}
