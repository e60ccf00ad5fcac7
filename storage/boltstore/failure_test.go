package boltstore

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

func TestNoWriteAfterFailure(t *testing.T) {
	s, err := Open(t.TempDir(), logstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close() //nolint:errcheck // it has failed
	if err := s.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2 * deleteStep}}); err != nil {
		t.Fatal(err)
	}
	failure := s.(*Store).writer.Do(func() error { return errors.New("the sync failed") })
	for name, err := range map[string]error{
		"StoreLog":  s.StoreLog(&raft.Log{Index: 2*deleteStep + 1}),
		"head":      s.DeleteRange(1, 2*deleteStep-1),
		"all":       s.DeleteRange(1, 2*deleteStep),
		"Set":       s.Set([]byte("key"), nil),
		"SetUint64": s.SetUint64([]byte("key"), 1),
	} {
		if !errors.Is(err, failure) {
			t.Errorf("%s: got %v, want %v", name, err, failure)
		}
	}
	if err := s.GetLog(1, new(raft.Log)); err != nil {
		t.Error(err)
	}
}
