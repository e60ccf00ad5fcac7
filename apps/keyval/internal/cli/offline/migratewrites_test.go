//go:build long

package offline

import (
	"errors"
	"strings"
	"testing"
)

// The process dies at each write of the copy: the node is unchanged, and the same command resumes.
func TestMigrateFailsAtEachWrite(t *testing.T) {
	const last = 1100 // three batches
	finished := 0
	for n := 0; finished == 0; n++ {
		path := member(t, "bolt", filled(t, last))
		left := n
		err := runMigration(t, path, plugsWith(&left), nil)
		if err == nil {
			finished = n
			continue
		}
		if !errors.Is(err, errKilled) || !strings.Contains(err.Error(), path+" is unchanged") {
			t.Fatalf("write %d: got %v", n, err)
		}
		wantLog(t, path, "bolt", 1, last)
		left = 1000
		mustDo(t, runMigration(t, path, plugsWith(&left), nil))
		wantMine(t, path, last)
	}
	if finished < 5 {
		t.Errorf("only %d writes", finished)
	}
}
