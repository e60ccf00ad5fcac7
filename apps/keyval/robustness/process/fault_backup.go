//go:build linux

package process

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/tick"
)

// backUp takes a backup while other faults are active. The backup may be interrupted, but
// a complete one is checked as a read of all keys at its revision.
func (inj *injector) backUp(ctx context.Context) {
	from := inj.c.now()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	file, err := inj.c.backup(ctx)
	if err != nil {
		inj.c.record("backup", "", from, "it broke off: "+err.Error())
		return
	}
	revision, items, err := contents(file)
	if err != nil {
		inj.c.fail("a complete backup cannot be restored: %v", err)
		return
	}
	read := check.Op{Call: from, Return: inj.c.now(), Outcome: check.Done, Revision: revision, Current: true}
	for prefix, items := range byPrefix(items) {
		read.Prefix, read.Reads = prefix, items
		inj.c.history.AddOp(read)
	}
	inj.c.record("backup", "", from, fmt.Sprintf("%d keys at revision %d", len(items), revision))
}

// byPrefix groups keys by their first path segment, so that a missing key is noticed.
func byPrefix(items []check.Item) map[string][]check.Item {
	groups := make(map[string][]check.Item)
	for _, i := range items {
		prefix := i.Key[:strings.IndexByte(i.Key, '/')+1]
		groups[prefix] = append(groups[prefix], i)
	}
	return groups
}

func (c *Cluster) backup(ctx context.Context) ([]byte, error) {
	var file bytes.Buffer
	_, err := c.client.Backup(ctx, &file)
	return file.Bytes(), err
}

// contents returns the revision and the keys of a backup.
func contents(file []byte) (revision uint64, items []check.Item, err error) {
	state, err := fsm.Restore(bytes.NewReader(file))
	if err != nil {
		return 0, nil, err
	}
	for q := (fsm.Query{}); ; {
		page, err := state.List(q)
		if err != nil {
			return 0, nil, err
		}
		for _, kv := range page.Items {
			items = append(items, check.Item{Key: kv.Key, Value: kv.Value.String(), Leased: kv.Lease != 0})
		}
		if q.From, q.Revision = page.Next, page.Revision; q.From == "" {
			return page.Revision, items, nil
		}
	}
}

// restore restores a backup after the faults have ended, while repeatedly killing the
// leader. Readers must see all of the backup or none of it.
func (c *Cluster) restore(ctx context.Context) error {
	from := c.now()
	if err := c.writeBulk(ctx); err != nil {
		return err
	}
	file, err := c.backup(ctx)
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	_, items, err := contents(file)
	if err != nil {
		return fmt.Errorf("read the backup: %w", err)
	}
	items = slices.DeleteFunc(items, func(i check.Item) bool { return i.Leased }) // leased keys expire
	was := values(items)
	if err := c.modifyKeys(ctx, items); err != nil {
		return err
	}
	modified, err := c.readAll(ctx, "")
	if err != nil {
		return err
	}
	_, discarded, err := c.client.Count(ctx, client.Prefix(""), client.Linearizable())
	if err != nil {
		return err
	}
	killing, stopKilling := context.WithCancel(ctx)
	var others sync.WaitGroup
	kills := 0
	others.Go(func() { kills = c.killLeaders(killing) })
	others.Go(func() { c.mustSee(killing, modified, was) })
	tries := 1
	for ; ; tries++ {
		if _, err = c.client.Restore(ctx, bytes.NewReader(file), client.RestoreOptions{}); err == nil || !tick.Sleep(ctx, pollInterval) {
			break
		}
	}
	stopKilling()
	others.Wait()
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	now, err := c.readAll(ctx, "")
	if err == nil && !maps.Equal(now, was) {
		err = fmt.Errorf("the %d restored keys differ from the %d now present", len(was), len(now))
	}
	if err == nil {
		err = c.mustNotKnow(ctx, "spoilt", discarded)
	}
	c.record("restore", "", from, fmt.Sprintf("%d keys, %d tries, %d leaders killed", len(was), tries, kills))
	return err
}

// writeBulk writes enough data for a backup of several parts, so that a leader can die
// during any of them.
func (c *Cluster) writeBulk(ctx context.Context) error {
	noise := rand.NewChaCha8([32]byte{byte(c.opts.Seed)})
	value := make([]byte, 128<<10)
	for i := range 32 {
		_, _ = noise.Read(value) // it never fails
		if _, err := c.client.Put(ctx, fmt.Sprint("bulk/", i), value); err != nil {
			return fmt.Errorf("write much: %w", err)
		}
	}
	return nil
}

func values(items []check.Item) map[string]string {
	all := make(map[string]string, len(items))
	for _, i := range items {
		all[i.Key] = i.Value
	}
	return all
}

// modifyKeys changes keys that the restore must bring back, and adds one that it must
// remove.
func (c *Cluster) modifyKeys(ctx context.Context, items []check.Item) error {
	txn := c.client.Txn().Then(client.OpPut("spoilt", []byte("new")))
	for i, item := range items {
		switch {
		case i == 100:
			_, err := txn.Commit(ctx)
			return err
		case i%2 == 0:
			txn.Then(client.OpDelete(item.Key))
		default:
			txn.Then(client.OpPut(item.Key, []byte("spoilt")))
		}
	}
	_, err := txn.Commit(ctx)
	return err
}

// readAll reads all keys with a prefix at one revision, except leased keys.
func (c *Cluster) readAll(ctx context.Context, prefix string) (map[string]string, error) {
	all := make(map[string]string)
	for page, err := range c.client.List(ctx, client.Prefix(prefix), client.Linearizable()) {
		if err != nil {
			return nil, fmt.Errorf("list all keys: %w", err)
		}
		for _, kv := range page.Items {
			if kv.Lease == "" {
				all[kv.Key] = string(kv.Value)
			}
		}
	}
	return all, nil
}

// mustSee reads until ctx is done. Every read must match before or after, and once a read
// has matched after, all later reads must too.
func (c *Cluster) mustSee(ctx context.Context, before, after map[string]string) {
	restored := false
	for tick.Sleep(ctx, pollInterval) {
		now, err := c.readAll(ctx, "")
		switch {
		case err != nil: // there is no leader
		case maps.Equal(now, after):
			restored = true
		case restored || !maps.Equal(now, before):
			c.fail("during a restore, a client read %d keys that were neither those before (%d) nor those after (%d)", len(now), len(before), len(after))
			return
		}
	}
}

// killLeaders kills one leader after another and returns their number. It kills none in an
// in-memory cluster.
func (c *Cluster) killLeaders(ctx context.Context) (kills int) {
	if errors.Is(c.lacks[files], errNotApplicable) {
		return 0
	}
	for tick.Sleep(ctx, 500*time.Millisecond) {
		n := c.leader(ctx)
		if n == nil {
			continue
		}
		c.must(stop(syscall.SIGKILL, n))
		c.must(n.start())
		kills++
		c.must(c.awaitVoter(context.WithoutCancel(ctx), n))
	}
	return kills
}
