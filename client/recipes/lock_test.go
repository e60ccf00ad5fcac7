package recipes_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/internal/fake"
	"github.com/forkbikash/keyval/client/recipes"
)

func acquire(t *testing.T, c *client.Client) *recipes.Lock {
	t.Helper()
	l, err := recipes.Acquire(t.Context(), c, "a/b", recipes.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// Waiters acquire the lock one at a time, in order of arrival. None is woken by unrelated waiters, or
// lists the whole queue.
func TestLockIsPassedOnInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		var all sync.WaitGroup
		var holders []int
		var tokens []uint64
		const clients = 20
		for i := range clients {
			time.Sleep(time.Millisecond)
			all.Go(func() {
				c, line := connect(t, s)
				l := acquire(t, c)
				if sent := line.sent.Load(); sent > 6 {
					t.Errorf("client %d sent %d requests for the lock, want 6: to grant, enter, look, watch, look, and watch its own key", i, sent)
				}
				if lists := line.lists.Load(); lists > 0 {
					t.Errorf("client %d listed the whole queue %d times", i, lists)
				}
				holders, tokens = append(holders, i), append(tokens, l.Token()) // the lock prevents a data race here
				time.Sleep(100 * time.Millisecond)
				if err := l.Release(); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if len(holders) != clients || !slices.IsSorted(holders) || !slices.IsSorted(tokens) || len(slices.Compact(tokens)) != clients {
			t.Errorf("the lock went to clients %v with the tokens %v", holders, tokens)
		}
	})
}

// A holder that cannot reach the cluster is notified before another client gets the lock, and cannot
// write under it afterwards. A waiter that died does not let the next one in too early.
func TestLostLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c, line := connect(t, s)
		held := acquire(t, c)
		work := held.Context(t.Context())

		waiting, waitingLine := connect(t, s)
		_ = waiting
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var dying sync.WaitGroup
		dying.Go(func() { _, _ = recipes.Acquire(ctx, waiting, "a/b", recipes.Options{}) })
		time.Sleep(time.Second)
		next := make(chan *recipes.Lock)
		third, _ := connect(t, s)
		go func() { next <- acquire(t, third) }()
		time.Sleep(time.Second)

		waitingLine.cut.Store(true)
		cancel()
		dying.Wait()
		time.Sleep(time.Minute)
		select {
		case <-next:
			t.Fatal("two hold the lock")
		default:
		}

		line.cut.Store(true)
		<-work.Done()
		if !errors.Is(context.Cause(work), client.ErrLeaseLost) {
			t.Errorf("the context ended with %v", context.Cause(work))
		}
		until := held.Until()
		l := <-next
		if time.Now().Before(until) || l.Token() <= held.Token() {
			t.Errorf("the next has the lock %v too early, with token %d after %d", time.Until(until), l.Token(), held.Token())
		}
		line.cut.Store(false)
		for holder, want := range map[*recipes.Lock]bool{held: false, l: true} {
			done, err := c.Txn().If(holder.Held()).Then(client.OpPut("k", nil)).Commit(t.Context())
			if err != nil || done.Succeeded != want {
				t.Errorf("a write under token %d: %v, %v, want %v", holder.Token(), done.Succeeded, err, want)
			}
		}
		if err := l.Release(); err != nil {
			t.Error(err)
		}
	})
}

// A waiter survives an outage of the cluster, and rejoins the queue.
func TestWaitingThroughAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		first, _ := connect(t, s)
		held := acquire(t, first)
		next := make(chan *recipes.Lock)
		second, line := connect(t, s)
		go func() { next <- acquire(t, second) }()
		time.Sleep(time.Second)
		line.cut.Store(true)
		time.Sleep(30 * time.Second)
		line.cut.Store(false)
		time.Sleep(30 * time.Second)
		if err := held.Release(); err != nil {
			t.Fatal(err)
		}
		released := time.Now()
		l := <-next
		if took := time.Since(released); took > time.Second {
			t.Errorf("it had the lock %v after it was free", took)
		}
		_ = l.Release()
	})
}

func TestCanceledAcquireLeavesNoKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		first, _ := connect(t, s)
		held := acquire(t, first)
		second, _ := connect(t, s)
		if _, err := recipes.TryAcquire(t.Context(), second, "a/b", recipes.Options{}); !errors.Is(err, recipes.ErrHeld) {
			t.Errorf("a second lock: %v", err)
		}
		if other, err := recipes.TryAcquire(t.Context(), second, "a", recipes.Options{}); err != nil {
			t.Errorf("another lock, whose name is the beginning of the first: %v", err)
		} else {
			defer other.Release() //nolint:errcheck // it ends with the test
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := recipes.Acquire(ctx, second, "a/b", recipes.Options{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("waiting ended with %v", err)
		}
		if err := held.Release(); err != nil {
			t.Fatal(err)
		}
		last, err := recipes.TryAcquire(t.Context(), second, "a/b", recipes.Options{})
		if err != nil {
			t.Fatalf("the lock is not free: %v", err)
		}
		_ = last.Release()
	})
}

// A holder is notified as soon as its key is deleted, and not before. The next waiter gets the lock
// then, or once the holder has released it.
func TestLockIsLostWhenKeyIsDeleted(t *testing.T) {
	type taking struct {
		how     string
		take    func(ctx context.Context, s *fake.Store, c *client.Client, held *recipes.Lock) error
		blocked bool // until the holder releases it
	}
	takings := []taking{
		{"the key is deleted", func(ctx context.Context, _ *fake.Store, c *client.Client, held *recipes.Lock) error {
			_, err := c.Delete(ctx, held.Held().Key)
			return err
		}, false},
		{"the lease is revoked", func(ctx context.Context, _ *fake.Store, c *client.Client, _ *recipes.Lock) error {
			_, err := c.RevokeLease(ctx, "1")
			return err
		}, false},
		{"the key is written without the lease", func(ctx context.Context, _ *fake.Store, c *client.Client, held *recipes.Lock) error {
			_, err := c.Put(ctx, held.Held().Key, []byte("imported"))
			return err
		}, true},
		{"the cluster is restored from an older state", func(_ context.Context, s *fake.Store, _ *client.Client, _ *recipes.Lock) error {
			s.Replace()
			return nil
		}, false},
	}
	for name, hold := range map[string]func(context.Context, *client.Client) (*recipes.Lock, error){
		"lock": func(ctx context.Context, c *client.Client) (*recipes.Lock, error) {
			return recipes.Acquire(ctx, c, "n", recipes.Options{})
		},
		"election": func(ctx context.Context, c *client.Client) (*recipes.Lock, error) {
			l, err := recipes.Campaign(ctx, c, "n", recipes.Options{})
			if err != nil {
				return nil, err
			}
			return l.Lock, l.Proclaim(ctx, []byte("still here"))
		},
	} {
		for _, tt := range takings {
			t.Run(name+", "+tt.how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
					defer cancel()
					s := fake.New()
					first, _ := connect(t, s)
					for range 10 { // so that a new store's revisions are lower
						if _, err := first.Put(ctx, "k", nil); err != nil {
							t.Fatal(err)
						}
					}
					held, err := hold(ctx, first)
					if err != nil {
						t.Fatal(err)
					}
					next := make(chan *recipes.Lock, 1)
					second, _ := connect(t, s)
					go func() {
						defer close(next)
						if l, err := hold(ctx, second); err != nil {
							t.Error(err)
						} else {
							next <- l
						}
					}()
					time.Sleep(time.Hour)
					if err := held.Err(); err != nil {
						t.Fatalf("it ended without a reason: %v", err)
					}
					taken := time.Now()
					if err := tt.take(ctx, s, second, held); err != nil {
						t.Fatal(err)
					}
					select {
					case <-held.Done():
					case <-time.After(time.Minute):
						t.Error("the holder goes on")
					}
					if took := time.Since(taken); took > 2*time.Second || !errors.Is(held.Err(), client.ErrLeaseLost) {
						t.Errorf("it was told after %v: %v", took, held.Err())
					}
					if blocked := held.Until().After(time.Now()); blocked != tt.blocked {
						t.Errorf("another can have it in %v", time.Until(held.Until()))
					}
					time.Sleep(time.Minute)
					if blocked := len(next) == 0; blocked != tt.blocked {
						t.Errorf("the next one waits: %v, want %v", blocked, tt.blocked)
					}
					if err := held.Release(); err != nil {
						t.Error(err)
					}
					if l := <-next; l != nil {
						_ = l.Release()
					}
				})
			})
		}
	}
}

// The lease of a deleted key lives on, so only a read can tell a holder whose watch missed the deletion.
func TestLockIsLostWhenDeletionWasCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, line := connect(t, fake.New())
		line.compacted.Store(true)
		held := acquire(t, c)
		defer held.Release() //nolint:errcheck // it ends with the test
		if time.Sleep(5 * time.Second); held.Err() != nil {
			t.Fatalf("the compaction alone ended the lock: %v", held.Err())
		}
		if _, err := c.Delete(t.Context(), held.Held().Key); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(5 * time.Second); !errors.Is(held.Err(), client.ErrLeaseLost) {
			t.Errorf("got %v, want %v", held.Err(), client.ErrLeaseLost)
		}
	})
}
