package guard_test

import (
	"testing"

	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/synctrace"
)

// In the mode Strict, no write is left to the background.
func TestSyncsInOrder(t *testing.T) {
	synctrace.RunStore(t, guard.Opener(boltstore.Open, guard.Options{Mode: guard.Strict, OnFail: func(err error) { t.Error(err) }}), "", `lock$|\.new$`)
}
