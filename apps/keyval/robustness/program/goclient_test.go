package program_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// The Go client works with a real cluster whose followers reject the requests that need the leader.
func TestGoClient(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "bolt", 3, "-forward=reject")
	kv, ctx := c.client(), t.Context()
	const key, value = "a/../\xff?", "\x00\xff"
	put, err := kv.Put(ctx, key, []byte(value), client.IfAbsent())
	if err != nil {
		t.Fatal(err)
	}
	for range c.nodes { // one read per node
		if got, err := kv.Get(ctx, key); err != nil || string(got.Value) != value || got.ModRevision != put.Revision || got.Revision < put.Revision {
			t.Errorf("got %+v, %v, want what revision %d wrote", got, err, put.Revision)
		}
	}
	var refused *client.Error
	if _, err := kv.Put(ctx, key, nil, client.IfAbsent()); !errors.Is(err, client.ErrConflict) || !errors.As(err, &refused) || refused.ModRevision != put.Revision {
		t.Errorf("a second creation: got %v", err)
	}
	if _, err := kv.Put(ctx, key, nil, client.IfUnchanged(put.Revision)); err != nil {
		t.Errorf("a write of the unchanged key: %v", err)
	}

	for i := range 5 {
		if _, err := kv.Put(ctx, fmt.Sprint("list/", i), []byte{byte(i)}); err != nil {
			t.Fatal(err)
		}
	}
	before, err := kv.Txn().Then(client.OpGetRange(client.Prefix("list/")), client.OpGetRange(client.Prefix(""))).Commit(ctx)
	if err != nil || len(before.Results[0].Range.Items) != 5 || before.Results[1].Range.Count != 6 {
		t.Errorf("a transaction read %+v, %v, want the 5 keys, and 6 in all", before, err)
	}
	if err := kv.Compact(ctx, before.Revision); err != nil {
		t.Errorf("Compact: %v", err)
	}
	if err := kv.Compact(ctx, before.Revision); !errors.Is(err, client.ErrCompacted) {
		t.Errorf("the same once more: %v", err)
	}
	var pages []api.Keys
	for page, err := range kv.List(ctx, client.Prefix("list/"), client.PageSize(2)) {
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, page)
		if _, err := kv.Delete(ctx, "list/4"); err != nil { // the remaining pages still show it
			t.Fatal(err)
		}
	}
	if len(pages) != 3 || len(pages[2].Items) != 1 || pages[2].Items[0].Key != "list/4" || pages[2].Revision != pages[0].Revision {
		t.Errorf("got pages %+v, want 2, 2 and 1 keys at one revision", pages)
	}
	if gone, err := kv.DeleteRange(ctx, client.Prefix("list/")); err != nil || gone.Deleted != 4 {
		t.Errorf("a deletion of the prefix: got %+v, %v, want 4 keys", gone, err)
	}
	if _, err := kv.Get(ctx, "list/0"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("a read of what was deleted: got %v", err)
	}
	if m, err := kv.Members(ctx); err != nil || len(m.Members) != 3 {
		t.Errorf("got members %+v, %v", m, err)
	}
	if s, err := kv.Status(ctx, c.nodes[1].HTTP); err != nil || s.Node.ID != c.nodes[1].ID {
		t.Errorf("got status %+v, %v", s, err)
	}
}
