//go:build linux

package process

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/tick"
)

const (
	revertedPrefix = "reverted/"
	// revertFor is long enough for killLeaders to interrupt a round.
	revertFor = time.Second
)

// revertAndPurge changes, reverts and purges keys, round after round, while leaders are killed.
func (c *Cluster) revertAndPurge(ctx context.Context) error {
	from := c.now()
	killing, stopKilling := context.WithCancel(ctx)
	var killer sync.WaitGroup
	var kills, rounds int
	var err error
	killer.Go(func() { kills = c.killLeaders(killing) })
	for ; err == nil && c.now()-from < revertFor; rounds++ {
		err = c.revertRound(ctx, fmt.Sprint("round ", rounds))
	}
	stopKilling()
	killer.Wait()
	c.record("revert and purge", "", from, fmt.Sprintf("%d rounds, %d leaders killed", rounds, kills))
	return err
}

// revertRound checks that a revert undoes a change, a deletion and a creation, and that a purge then
// makes the reverted versions unknown.
func (c *Cluster) revertRound(ctx context.Context, value string) error {
	const changed, deleted, created = revertedPrefix + "changed", revertedPrefix + "deleted", revertedPrefix + "created"
	keys, want := client.Prefix(revertedPrefix), map[string]string{changed: value, deleted: value}
	var good, bad uint64
	commit := func(revision *uint64, ops ...api.Operation) func() error {
		return func() error {
			done, err := c.client.Txn().Then(ops...).Commit(ctx)
			*revision = done.Revision
			return err
		}
	}
	var got map[string]string
	for _, step := range []func() error{
		commit(&good, client.OpPut(changed, []byte(value)), client.OpPut(deleted, []byte(value))),
		commit(&bad, client.OpPut(changed, []byte("bad")), client.OpDelete(deleted), client.OpPut(created, []byte("bad"))),
		func() error {
			_, err := c.client.Revert(ctx, keys, client.Revision(good), client.RevertOptions{})
			return err
		},
		func() error {
			_, err := c.client.Purge(ctx, keys)
			return err
		},
		func() (err error) {
			got, err = c.readAll(ctx, revertedPrefix)
			return err
		},
	} {
		if err := retry(ctx, step); err != nil {
			return fmt.Errorf("revert and purge: %w", err)
		}
	}
	if !maps.Equal(got, want) {
		return fmt.Errorf("after a revert to revision %d, the keys are %q, want %q", good, got, want)
	}
	return errors.Join(c.mustNotKnow(ctx, changed, bad), c.mustNotKnow(ctx, created, bad))
}

// mustNotKnow checks that the history admits to lacking a key at a revision.
func (c *Cluster) mustNotKnow(ctx context.Context, key string, revision uint64) error {
	err := retry(ctx, func() error {
		_, err := c.client.Get(ctx, key, client.At(client.Revision(revision)), client.Linearizable())
		return err
	})
	if !errors.Is(err, client.ErrHistoryIncomplete) {
		return fmt.Errorf("%q at revision %d should be unknown, but the read ended with: %v", key, revision, err)
	}
	return nil
}

// retry repeats a call while the cluster is unavailable.
func retry(ctx context.Context, call func() error) error {
	for {
		err := call()
		if !errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ErrUnknownOutcome) || !tick.Sleep(ctx, pollInterval) {
			return err
		}
	}
}
