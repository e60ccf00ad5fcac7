//go:build long

package program_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client"
)

// Another cluster replaces the one that the clients know. Every watcher reports that or starts
// over, and no client waits for revisions that the new cluster lacks.
func TestClientsDetectReplacedCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	n := c.found()
	for i := range 20 {
		n.put(fmt.Sprint("a/", i), "old")
	}
	kv := c.client()
	if _, err := kv.Put(t.Context(), "a/last", []byte("old")); err != nil {
		t.Fatal(err)
	}
	watch := c.command("watch", "-prefix", "a/")
	leader := c.command("elect", "boss", "ann")
	// A candidate that does not yet know that it leads would campaign again in the new cluster.
	await(t, "ann to lead", func() error { return printed(leader, "ann leads") })
	observer := c.command("elect", "boss")
	await(t, "the observer to see ann", func() error { return printed(observer, "ann leads") })
	await(t, "the watch to begin", func() error {
		n.put("a/seen", "old")
		return printed(watch, "a/seen")
	})

	if code := n.term(); code != 0 {
		t.Errorf("the node ended with %d", code)
	}
	n.wipe()
	n.start()
	n.put("a/new", "1")

	if got, err := kv.Get(t.Context(), "a/new", client.Stale(0)); err != nil || string(got.Value) != "1" {
		t.Errorf("a read: got %+v, %v", got, err)
	}
	if _, err := kv.Get(t.Context(), "a/new"); err != nil {
		t.Errorf("a read of all that was seen: %v", err)
	}
	if code := watch.Code(t); code != 1 || !strings.Contains(watch.Stderr.String(), "replaced or restored") {
		t.Errorf("the watch ended with %d: %s", code, watch.Stderr.String())
	}
	await(t, "the election to be open", func() error { return printed(observer, "no leader") })
	if code := leader.Code(t); code != 1 || !strings.Contains(leader.Stderr.String(), "replaced or restored") {
		t.Errorf("the old leader ended with %d: %s", code, leader.Stderr.String())
	}
	bob := c.command("elect", "boss", "bob")
	await(t, "bob to lead", func() error { return printed(observer, "bob leads") })
	if !bob.Running() {
		t.Errorf("bob does not lead: %s", bob.Tail())
	}
}

func printed(p *process, text string) error {
	if !strings.Contains(p.Stdout.String(), text) {
		return fmt.Errorf("it printed %q", p.Tail())
	}
	return nil
}
