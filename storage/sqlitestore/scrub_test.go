//go:build long

package sqlitestore

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

func TestFailedScrubLeavesTheStoreWritable(t *testing.T) {
	opened, err := Open(t.TempDir(), logstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s := opened.(*Store)
	defer s.Close() //nolint:errcheck // the directory is removed
	// Any error of VACUUM will do, and a full disk is hard to arrange.
	if _, err := s.db.Exec("PRAGMA query_only = 1"); err != nil {
		t.Fatal(err)
	}
	if err := s.Scrub(); err == nil {
		t.Fatal("Scrub succeeded without writing")
	}
	if _, err := s.db.Exec("PRAGMA query_only = 0"); err != nil {
		t.Fatal(err)
	}
	if err := s.StoreLog(&raft.Log{Index: 1}); err != nil {
		t.Errorf("StoreLog: %v", err)
	}
	if err := s.Scrub(); err != nil {
		t.Errorf("the second Scrub: %v", err)
	}
}
