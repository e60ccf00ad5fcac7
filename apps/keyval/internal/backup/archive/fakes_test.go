package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// fakeCluster is a real state machine with a log, but without Raft.
type fakeCluster struct {
	mu           sync.Mutex
	state        *fsm.State
	log          []api.LogEntry // from index 1
	sums         []fsm.Summary  // after each entry
	times        []time.Time    // likewise
	grown        chan struct{}
	first        uint64        // the log is compacted before it
	skew         time.Duration // of its clock
	poll         time.Duration // how long Log waits for an entry
	failure      error
	report       api.Archive
	verification api.Archive
	bases        int
}

func newCluster(id string) *fakeCluster {
	c := &fakeCluster{state: fsm.New(), grown: make(chan struct{}), poll: time.Second}
	c.commit(command.InitCluster(id))
	return c
}

func (c *fakeCluster) with(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *fakeCluster) commit(commands ...*pb.Command) {
	c.with(func() { c.apply(entry(time.Now().Add(c.skew), commands...)) })
}

func entry(at time.Time, commands ...*pb.Command) []byte {
	data := []byte{command.Version}
	for _, one := range commands {
		data = must(command.Append(data, one))
	}
	return command.AppendTime(data, at)
}

func (c *fakeCluster) apply(data []byte) {
	var d command.Decoder
	commands, index := must(d.Decode(data)), uint64(len(c.log)+1)
	for _, r := range c.state.ApplyEntry(fsm.Entry{Index: index, Term: 1, Version: command.Version, Commands: commands, Time: d.Time()}, nil) {
		must(r, r.Err)
	}
	if next := c.state.Successor(); next != nil {
		c.state = next
	}
	c.log, c.sums, c.times = append(c.log, api.LogEntry{Index: index, Term: 1, Data: data}), append(c.sums, c.state.Summary()), append(c.times, d.Time())
	close(c.grown)
	c.grown = make(chan struct{})
}

// copyAt returns the cluster that starts from a copy of the disks at an index.
func (c *fakeCluster) copyAt(index int) *fakeCluster {
	copied := &fakeCluster{state: fsm.New(), grown: make(chan struct{}), poll: c.poll}
	for _, e := range c.log[:index] {
		copied.apply(e.Data)
	}
	return copied
}

func put(key, value string) *pb.Command {
	return command.Write(command.Put([]byte(key), []byte(value)))
}

// write commits n entries, with a pause after each.
func (c *fakeCluster) write(n int, pause time.Duration) {
	for i := range n {
		c.commit(put(fmt.Sprint("key", i%7), time.Now().String()))
		time.Sleep(pause)
	}
	synctest.Wait()
}

// backups returns how many bases the cluster has written.
func (c *fakeCluster) backups() (n int) {
	c.with(func() { n = c.bases })
	return n
}

func (c *fakeCluster) Log(ctx context.Context, after uint64) (api.Log, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	log := api.Log{Time: time.Now().Add(c.skew)}
	if after == 0 {
		after = uint64(len(c.log))
	} else if grown, timeout := c.grown, time.After(c.poll); after == uint64(len(c.log)) {
		c.mu.Unlock()
		select {
		case <-grown:
		case <-timeout:
		case <-ctx.Done():
		}
		c.mu.Lock()
	}
	if err := errors.Join(c.failure, ctx.Err()); err != nil {
		return log, err
	}
	if after < c.first || after > uint64(len(c.log)) {
		return log, client.ErrLogGone
	}
	log.ClusterID, log.Previous, log.Entries = c.state.ClusterID(), c.log[after-1], c.log[after:]
	if log.More = len(log.Entries) > 4; log.More {
		log.Entries = log.Entries[:4]
	} else {
		log.Revision, log.Checksum = c.state.Revision(), c.sums[len(c.sums)-1].Checksum
	}
	return log, nil
}

func (c *fakeCluster) LogBase(_ context.Context, to io.Writer) error {
	var snapshot *fsm.Snapshot
	c.with(func() { snapshot, c.bases = c.state.Snapshot(), c.bases+1 })
	defer snapshot.Release()
	_, err := snapshot.WriteTo(to)
	return err
}

func (c *fakeCluster) ReportArchive(_ context.Context, report api.Archive) error {
	c.with(func() {
		if !report.Verified.IsZero() {
			c.verification = report
			return
		}
		report.From, report.To, report.LastGap = cmp.Or(report.From, c.report.From), cmp.Or(report.To, c.report.To), cmp.Or(report.LastGap, c.report.LastGap)
		c.report = report
	})
	return nil
}

func (c *fakeCluster) Archives(context.Context) (all []api.ArchiveStatus, _ error) {
	c.with(func() {
		all = []api.ArchiveStatus{{Archive: c.report}}
		all[0].Verified, all[0].VerifyError = c.verification.Verified, c.verification.VerifyError
	})
	return all, nil
}

func (c *fakeCluster) reported() (report api.Archive) {
	c.with(func() { report = c.report })
	return report
}

// memoryStore fails the test if an object is overwritten.
type memoryStore struct {
	t       *testing.T
	mu      sync.Mutex
	objects map[string][]byte
	// fault, if set, decides whether a Put takes effect, and what it returns.
	fault func(name string) (stored bool, err error)
}

func newStore(t *testing.T) *memoryStore { return &memoryStore{t: t, objects: map[string][]byte{}} }

func (s *memoryStore) setFault(fault func(string) (bool, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = fault
}

func (s *memoryStore) clone() *memoryStore {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &memoryStore{t: s.t, objects: maps.Clone(s.objects)}
}

func (s *memoryStore) names(suffix string) []string {
	return filter(slices.Sorted(maps.Keys(s.clone().objects)), func(name string) bool { return strings.HasSuffix(name, suffix) })
}

func (s *memoryStore) Put(_ context.Context, name string, r io.Reader, size int64) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	data, stored := must(io.ReadAll(r)), true
	if old, found := s.objects[name]; found && !bytes.Equal(old, data) || int64(len(data)) != size {
		s.t.Errorf("%s was overwritten, or does not have %d bytes", name, size)
	}
	if s.fault != nil {
		stored, err = s.fault(name)
	}
	if stored {
		s.objects[name] = data
	}
	return err
}

func (s *memoryStore) Get(_ context.Context, name string) (io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if data, found := s.objects[name]; found {
		return io.NopCloser(bytes.NewReader(data)), nil
	}
	return nil, fs.ErrNotExist
}

func (s *memoryStore) List(_ context.Context, prefix string, visit func(string)) error {
	for name := range s.clone().objects {
		if strings.HasPrefix(name, prefix) {
			visit(name)
		}
	}
	return nil
}

func (s *memoryStore) Delete(_ context.Context, name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, name)
	return nil
}

func (s *memoryStore) open(identities ...age.Identity) *Archive {
	return must(Open(s.t.Context(), s, identities...))
}

// simulate runs a test in virtual time.
func simulate(t *testing.T, test func(t *testing.T, c *fakeCluster, s *memoryStore)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newCluster("ONE"), newStore(t)) })
}

// start runs an archiver, and gives it time for its base.
func start(t *testing.T, c Cluster, s Store, o Options) (stop func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- Run(ctx, c, s, o) }()
	stop = sync.OnceValue(func() error {
		cancel()
		return <-done
	})
	t.Cleanup(func() { _ = stop() })
	time.Sleep(1500 * time.Millisecond)
	return stop
}

// archiveWrites runs an archiver during n writes.
func archiveWrites(t *testing.T, c *fakeCluster, s Store, o Options, n int) {
	t.Helper()
	stop := start(t, c, s, o)
	c.write(n, 4*time.Second)
	if err := stop(); err != nil {
		t.Fatal(err)
	}
}

// wantState checks that a target is the cluster's state at an index.
func wantState(t *testing.T, a *Archive, target Target, c *fakeCluster, index int) Restored {
	t.Helper()
	r, err := a.Restore(t.Context(), target)
	if err != nil {
		t.Fatalf("restoring %s: %v", target.describe(), err)
	}
	if got, want := r.State.Summary(), c.sums[index-1]; got != want {
		t.Fatalf("restoring %s: got %+v, want %+v", target.describe(), got, want)
	}
	return r
}

// wantAll checks the newest state, and the time of each entry from an index on.
func wantAll(t *testing.T, a *Archive, c *fakeCluster, from int) {
	t.Helper()
	for i := from; i <= len(c.log); i++ {
		wantState(t, a, Target{Time: c.times[i-1]}, c, i)
	}
	wantState(t, a, Target{}, c, len(c.log))
}

func wantRefusal(t *testing.T, a *Archive, target Target, pattern string) {
	t.Helper()
	_, err := a.Restore(t.Context(), target)
	wantError(t, err, pattern)
}

func wantError(t *testing.T, err error, pattern string) {
	t.Helper()
	if err == nil || !regexp.MustCompile("(?s)"+pattern).MatchString(err.Error()) {
		t.Fatalf("got the error %v, want %q", err, pattern)
	}
}
