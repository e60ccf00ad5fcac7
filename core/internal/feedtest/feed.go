// Package feedtest provides a state that tests can change and watch like a node's.
package feedtest

import (
	"sync"
	"testing"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/await"
)

// Feed is safe for concurrent use.
type Feed struct {
	mu    sync.Mutex
	state *fsm.State
	index uint64
	news  await.Signal
}

// New returns an empty state.
func New() *Feed { return &Feed{state: fsm.New()} }

// State returns the current state.
func (f *Feed) State() *fsm.State {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

// News returns a channel that is closed on the next change of the state.
func (f *Feed) News() <-chan struct{} { return f.news.Next() }

// Revision calls [fsm.State.Revision].
func (f *Feed) Revision() uint64 { return f.State().Revision() }

// Events calls [fsm.State.Events].
func (f *Feed) Events(r fsm.Range, after fsm.Position, limit int) ([]fsm.Event, fsm.Position, error) {
	return f.State().Events(r, after, limit)
}

// Scan calls [fsm.State.Scan].
func (f *Feed) Scan(after uint64) (*fsm.Scan, uint64) { return f.State().Scan(after) }

// Replace replaces the state, as installing a snapshot does.
func (f *Feed) Replace(s *fsm.State) { f.become(func() { f.state = s }) }

func (f *Feed) become(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	f.news.Send()
}

// Apply changes the state.
func (f *Feed) Apply(t testing.TB, c *commandpb.Command) {
	t.Helper()
	f.become(func() {
		f.index++
		if r := f.state.Apply(f.index, 1, []*commandpb.Command{c})[0]; r.Err != nil {
			t.Error(r.Err)
		}
	})
}

// Put writes a value to each key, all at one revision.
func (f *Feed) Put(t testing.TB, keys ...string) {
	t.Helper()
	var mutations []*commandpb.Mutation
	for _, k := range keys {
		mutations = append(mutations, command.Put([]byte(k), []byte("value of "+k)))
	}
	f.Apply(t, command.Write(mutations...))
}

// SetHistoryRevisions sets how many revisions the history has.
func (f *Feed) SetHistoryRevisions(t testing.TB, revisions uint64) {
	t.Helper()
	f.Apply(t, command.Configure(&commandpb.Settings{HistoryRevisions: &revisions}))
}

// Compacted implements watch.Feed.
func (f *Feed) Compacted() (oldest uint64, lossless uint32) { return f.State().Compacted() }
