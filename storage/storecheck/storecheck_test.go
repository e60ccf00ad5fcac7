package storecheck

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
	"github.com/forkbikash/keyval/storage/memstore"
)

var errBroken = errors.New("broken")

// A fake survives Close, and calls after when it has deleted entries.
type fake struct {
	*raft.InmemStore
	after     fault
	deletions int
	openErr   error
}

type fault func(s *fake, low, high uint64) error

func (*fake) Close() error { return nil }

func (s *fake) DeleteRange(low, high uint64) error {
	s.deletions++
	return errors.Join(s.InmemStore.DeleteRange(low, high), s.after(s, low, high))
}

func opener(after fault) logstore.Opener {
	stores := make(map[string]*fake)
	return func(dir string, _ logstore.Options) (logstore.Store, error) {
		if stores[dir] == nil {
			stores[dir] = &fake{InmemStore: raft.NewInmemStore(), after: after}
		}
		return stores[dir], stores[dir].openErr
	}
}

func TestTruncation(t *testing.T) {
	for _, c := range []struct {
		name  string
		after fault
		want  string
	}{
		{"works", func(*fake, uint64, uint64) error { return nil }, ""},
		{"fails", func(*fake, uint64, uint64) error { return errBroken }, "broken"},
		{"fails later", func(s *fake, _, _ uint64) error { return map[int]error{3: errBroken}[s.deletions] }, "broken"},
		{"fails on a long log", func(_ *fake, low, high uint64) error { return map[bool]error{true: errBroken}[high-low > 8000] }, "broken"},
		{"panics", func(*fake, uint64, uint64) error { panic("no") }, "panic: no"},
		{"hangs", func(*fake, uint64, uint64) error { time.Sleep(time.Minute); return nil }, "a call has hung"},
		{"deletes too much", func(s *fake, low, high uint64) error { return s.InmemStore.DeleteRange(low, high+1) }, "it has the entries 464 to"},
		{"loses data", func(s *fake, _, high uint64) error { return s.StoreLog(&raft.Log{Index: high + 1, Term: 1}) }, "entry 463 differs"},
		{"loses a key", func(s *fake, _, _ uint64) error { return s.SetUint64([]byte(termKey), 0) }, "a key"},
		{"does not reopen", func(s *fake, _, _ uint64) error { s.openErr = errBroken; return nil }, "open it again"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				_, err := Run(t.Context(), dir, opener(c.after), "")
				failed := errors.Is(err, ErrFails) && strings.HasPrefix(err.Error(), "fails when its log is truncated: "+c.want)
				if c.want == "" && err != nil || c.want != "" && !failed {
					t.Errorf("got %v, want %q", err, c.want)
				}
				if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
					t.Errorf("left behind: %v, %v", left, err)
				}
				time.Sleep(time.Hour) // an abandoned store returns
			})
		})
	}
}

func TestCancelWhileStoreHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := Run(ctx, t.TempDir(), opener(func(*fake, uint64, uint64) error {
			cancel()
			<-t.Context().Done()
			return nil
		}), "")
		if !errors.Is(err, context.Canceled) || errors.Is(err, ErrFails) {
			t.Errorf("got %v, want only the cancellation", err)
		}
	})
}

func TestVolatileStore(t *testing.T) {
	r, err := Run(t.Context(), t.TempDir(), memstore.Open, "")
	if err != nil || r.Outcome != syncprobe.SeemsNotToSync || !strings.Contains(r.String(), "loses its log") {
		t.Errorf("got %q, %v; want it to lose its log", r, err)
	}
}
