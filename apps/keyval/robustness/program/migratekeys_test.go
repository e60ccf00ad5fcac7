//go:build long

package program_test

import (
	"errors"
	"net/http"
	"regexp"
	"testing"

	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/migrate"
)

// A stable store cannot list its keys, so package migrate must know each one that a node uses.
func TestMigrationKeepsEveryKey(t *testing.T) {
	t.Parallel()
	keys := usedKeys(t)
	if keys["UsesClusterCA"] == "" || keys["JoinedCluster"] == "" || keys["keyval/Purged"] == "" {
		t.Fatalf("the record lacks known keys: %v", keys)
	}
	// These belong to storage/guard, which is below the migration, and writes them anew.
	for _, key := range []string{"keyval/Guard", "keyval/Unset", "keyval/CurrentTerm", "keyval/LastVote"} {
		delete(keys, key)
	}
	from, to := memstore.New(), memstore.New()
	set := func(key string, value byte) {
		t.Helper()
		var err error
		if keys[key] == "number" {
			err = from.SetUint64([]byte(key), uint64(value))
		} else {
			err = from.Set([]byte(key), []byte{value})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	verify := func() error { return migrate.Verify(t.Context(), from, to, migrate.Span{}, nil) }
	for key := range keys {
		set(key, 1)
	}
	if err := errors.Join(migrate.Copy(t.Context(), from, to, migrate.Span{}, nil), verify()); err != nil {
		t.Fatal(err)
	}
	for key := range keys {
		set(key, 2)
		if err := verify(); !errors.Is(err, migrate.ErrDiffers) {
			t.Errorf("a change of %s: got %v, want a difference: add the key to nodeKeys in storage/migrate", key, err)
		}
		set(key, 1)
	}
}

// usedKeys returns the keys, with their types, that the nodes of a secured cluster read or write while they
// found it, join, purge and restart.
func usedKeys(t *testing.T) map[string]string {
	t.Helper()
	o := newOwnCluster(t, "-log-store=recording", "-log-guard=off")
	o.program = faultyStores(t)
	founder, joiner := o.node(), o.node()
	founder.start("-secure")
	o.login(founder)
	o.admit(founder, 0)
	joiner.start("-join", founder.HTTP, "-join-token-file", o.join)
	founder.put("password", "secret")
	founder.put("password", "changed")
	await(t, "the purge", func() error {
		a, err := founder.do(http.MethodDelete, "/history?key=password", "")
		return errors.Join(err, a.is(http.StatusOK, ""))
	})
	s, err := o.leader().status()
	if err != nil {
		t.Fatal(err)
	}
	joiner.awaitPurged(s.AppliedIndex)
	joiner.term()
	joiner.start()

	keys, line := map[string]string{}, regexp.MustCompile(`stable (number|bytes) (\S+)\n`)
	for _, p := range append(founder.processes(), joiner.processes()...) {
		for _, m := range line.FindAllStringSubmatch(p.Stderr.String(), -1) {
			keys[m[2]] = m[1]
		}
	}
	return keys
}
