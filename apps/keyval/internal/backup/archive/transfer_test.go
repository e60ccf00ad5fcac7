package archive

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"testing"
	"testing/iotest"
	"time"
)

// resumingStore fails each transfer after step bytes.
type resumingStore struct {
	Store
	step         int64
	sent         int64
	puts, aborts int
}

func (s *resumingStore) GetFrom(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	rest := must(io.ReadAll(must(s.Get(ctx, name))))[offset:]
	if int64(len(rest)) <= s.step {
		return io.NopCloser(bytes.NewReader(rest)), nil
	}
	return io.NopCloser(iotest.DataErrReader(io.MultiReader(bytes.NewReader(rest[:s.step]), iotest.ErrReader(errStore)))), nil
}

func (s *resumingStore) Put(_ context.Context, _ string, r io.Reader, size int64) error {
	s.puts++
	if s.sent = must(io.CopyN(io.Discard, r, min(size, s.sent+s.step))); s.sent < size {
		return errStore
	}
	return nil
}

func (s *resumingStore) Abort(ctx context.Context, _ string) error {
	if ctx.Err() == nil {
		s.aborts++
	}
	return nil
}

func TestDownloadResumes(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 6)
		wantState(t, must(Open(t.Context(), &resumingStore{Store: s, step: 3})), Target{}, c, len(c.log))
	})
}

func TestBaseUploadBacksOffWithoutProgress(t *testing.T) {
	for name, c := range map[string]struct {
		step    int64
		timeout time.Duration
		err     error
		want    []int // puts and aborts
	}{
		"refused":            {0, 2 * time.Hour, errStore, []int{18, 1}},
		"shut down":          {0, time.Minute, errStore, []int{4, 1}},
		"advances for hours": {1, 3 * time.Hour, nil, []int{2000, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, _ *fakeCluster, _ *memoryStore) {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				s, o := &resumingStore{step: c.step}, Options{Logger: slog.New(slog.DiscardHandler)}
				a := &archiver{Options: o, store: s, status: newStatus(o)}
				err := a.put(ctx, taskBases, func(error) bool { return false }, "name", bytes.NewReader(make([]byte, 2000)), 2000)
				if got := []int{s.puts, s.aborts}; !errors.Is(err, c.err) || !slices.Equal(got, c.want) {
					t.Errorf("got %v with %v puts and aborts, want %v with %v", err, got, c.err, c.want)
				}
			})
		})
	}
}
