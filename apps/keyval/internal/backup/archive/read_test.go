package archive

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/iotest"
)

// cuttingStore cuts off the first download of each object, or every one.
type cuttingStore struct {
	Store
	always bool
	seen   sync.Map
}

func (s *cuttingStore) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	r, err := s.Store.Get(ctx, name)
	if _, again := s.seen.LoadOrStore(name, true); again && !s.always {
		return r, err
	}
	return io.NopCloser(io.MultiReader(io.LimitReader(r, 25), iotest.ErrReader(io.ErrUnexpectedEOF))), err
}

func TestInterruptedDownloadIsNotDamage(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 6)
		wantState(t, must(Open(t.Context(), &cuttingStore{Store: s})), Target{}, c, len(c.log))
		wantRefusal(t, must(Open(t.Context(), &cuttingStore{Store: s, always: true})), Target{}, "try again$")
	})
}
