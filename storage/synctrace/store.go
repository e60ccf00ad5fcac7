package synctrace

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// RunStore checks that each write to a log store is durable when it returns. Its entries fill several
// files of 64 KiB. scratch is as for [Run].
func RunStore(t *testing.T, open logstore.Opener, arg, scratch string) {
	t.Helper()
	Run(t, scratch, func(dir string) {
		done := func(call string, err error) {
			if err != nil {
				t.Fatalf("%s: %v", call, err)
			}
			Durable(t, call+" returns")
		}
		for _, first := range []uint64{1, 9} { // a new store, and then an existing one
			s, err := open(dir, logstore.Options{Arg: arg})
			if err != nil {
				t.Fatal(err)
			}
			done("SetUint64", s.SetUint64([]byte("CurrentTerm"), first))
			for i := range uint64(8) {
				done("StoreLog", s.StoreLog(&raft.Log{Index: first + i, Term: first, Data: make([]byte, 25<<10)}))
			}
			done("DeleteRange of the end", s.DeleteRange(first+7, first+7))
			done("StoreLog", s.StoreLog(&raft.Log{Index: first + 7, Term: first + 1}))
			done("DeleteRange of the start", s.DeleteRange(1, first+4))
			if scrubber, ok := s.(logstore.Scrubber); ok {
				done("Scrub", scrubber.Scrub())
			}
			Given(t, func() { done("Close", s.Close()) }) // it may leave its cleanup unsynced
		}
	})
}
