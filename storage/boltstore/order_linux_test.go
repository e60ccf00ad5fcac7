package boltstore_test

import (
	"testing"

	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/synctrace"
)

func TestSyncsInOrder(t *testing.T) { synctrace.RunStore(t, boltstore.Open, "", `lock$|\.new$`) }
