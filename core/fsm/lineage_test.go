package fsm

import (
	"errors"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// world is clusters that share a clock, and the writes that they have made to one key.
type world struct {
	t      *testing.T
	now    time.Time
	writes map[string]Moment // by value
}

func (w *world) tick(s *timed) *timed {
	w.now = w.now.Add(time.Hour)
	s.now = w.now
	return s
}

func (w *world) found(id string) *timed {
	s := w.tick(&timed{State: New(), t: w.t})
	s.must(command.InitCluster(id))
	return s
}

func (w *world) write(s *timed, value string) {
	w.writes[value] = Moment{w.tick(s).set("k", value), w.now}
}

func (w *world) backup(s *timed) []byte {
	w.tick(s).must(command.Noop())
	return snapshotOf(w.t, s.State)
}

func (w *world) restore(s *timed, backup []byte) {
	index, _ := s.Index()
	for _, c := range restoration(index+100, backup, 1<<20, false) {
		w.tick(s).must(c)
	}
}

// expect checks that s knows the moments of the known writes, and not those of the others.
func (w *world) expect(s *timed, known, unknown []string) {
	w.t.Helper()
	state := restored(w.t, s.State)
	read := func(value string) (got [2]string) {
		at := w.writes[value]
		span, err := state.SpanAt(at.Time)
		for i, span := range []Span{{at.Revision, at.Revision}, span} {
			page, failed := state.Diff(DiffQuery{Range: Single("k"), Then: span.First, Last: span.Last, Past: true})
			switch failed = errors.Join(failed, []error{nil, err}[i]); {
			case errors.As(failed, new(*RestoredError)), errors.As(failed, new(*BeforeHistoryError)):
				got[i] = "unknown"
			case failed == nil && len(page.Items) == 1 && page.Items[0].Then != nil:
				got[i] = page.Items[0].Then.Value.String()
			}
		}
		return got
	}
	for _, value := range known {
		if got := read(value); got != [2]string{value, value} {
			w.t.Errorf("at the revision and time of %q: got %q", value, got)
		}
	}
	for _, value := range unknown {
		if got := read(value); got != [2]string{"unknown", "unknown"} {
			w.t.Errorf("at the revision and time of %q: got %q, want unknown", value, got)
		}
	}
}

// A restore never gives another cluster's values for a moment that this cluster had itself, and keeps
// the past that both share.
func TestRestoreOfAnotherClustersPast(t *testing.T) {
	for name, test := range map[string]func(w *world){
		"into a new cluster": func(w *world) {
			lost := w.found("lost")
			w.write(lost, "lost 1")
			s := w.found("new")
			w.write(lost, "lost 2")
			w.restore(s, w.backup(lost))
			w.expect(s, []string{"lost 1", "lost 2"}, nil)
		},
		"by mistake, twice, and undone": func(w *world) {
			staging, s := w.found("staging"), w.found("production")
			w.write(staging, "staging 1")
			w.write(s, "own 1")
			w.write(staging, "staging 2")
			w.write(s, "own 2")
			saved, wrong := w.backup(s), w.backup(staging)
			w.restore(s, wrong)
			w.write(s, "own 3")
			w.expect(s, []string{"own 3"}, []string{"own 1", "own 2"})
			if page := s.Changes(ChangeQuery{Start: ChangeCursor{Revision: s.Revision()}}); len(page.Restores) != 1 || !page.Restores[0].Foreign {
				w.t.Errorf("got the restores %+v, want a foreign one", page.Restores)
			}
			w.restore(s, w.backup(staging))
			w.expect(s, nil, []string{"own 1", "own 2", "own 3"})
			w.restore(s, saved)
			w.expect(s, []string{"own 1", "own 2"}, []string{"own 3"})
		},
		"after a trial write": func(w *world) {
			lost := w.found("lost")
			w.write(lost, "lost 1")
			w.write(lost, "lost 2")
			backup, s := w.backup(lost), w.found("new")
			w.write(s, "trial")
			for range 2 * maxPeriods / 3 {
				w.restore(s, backup)
				w.expect(s, []string{"lost 2"}, []string{"trial"})
			}
		},
		"from before a recovery": func(w *world) {
			s := w.found("old")
			w.write(s, "before")
			backup := w.backup(s)
			w.write(s, "later")
			s.ForceNewCluster(100, 1, w.tick(s).now, "new", "node0")
			w.write(s, "recovered")
			w.restore(s, backup)
			w.expect(s, []string{"before"}, []string{"later", "recovered"})
		},
		"by mistake, and undone after recoveries": func(w *world) {
			staging, s := w.found("staging"), w.found("old")
			w.write(staging, "staging")
			w.write(s, "before")
			saved := w.backup(s)
			w.restore(s, w.backup(staging))
			for i := range 2 {
				index, _ := s.Index()
				s.ForceNewCluster(index+1, 1, w.tick(s).now, string(rune('A'+i)), "node0")
				s.State = restored(w.t, s.State)
			}
			w.write(s, "recovered")
			w.restore(s, saved)
			w.expect(s, []string{"before"}, []string{"recovered"})
		},
		"of the old cluster, which went on after a recovery": func(w *world) {
			old := w.found("old")
			w.write(old, "shared")
			s := &timed{State: restored(w.t, old.State), t: w.t}
			index, _ := s.Index()
			s.ForceNewCluster(index+1, 1, w.tick(s).now, "new", "node0")
			w.write(s, "recovered")
			w.write(old, "old")
			w.restore(s, w.backup(old))
			w.expect(s, []string{"shared"}, []string{"recovered"})
		},
		"of a copy that went its own way": func(w *world) {
			s := w.found("production")
			w.write(s, "shared")
			staging := w.found("staging")
			w.restore(staging, w.backup(s))
			w.write(staging, "staging")
			w.write(s, "own")
			ofProduction, ofStaging := w.backup(s), w.backup(staging)
			w.restore(s, ofStaging)
			w.expect(s, []string{"shared"}, []string{"own"})
			w.restore(staging, ofProduction)
			w.expect(staging, []string{"shared"}, []string{"staging"})
		},
		"of many clusters": func(w *world) {
			s := w.found("production")
			var own []string
			for i := range 2 * maxPeriods {
				other := w.found(string(rune('A' + i)))
				w.write(other, "other")
				own = append(own, "own "+other.ClusterID())
				w.write(s, own[i])
				w.restore(s, w.backup(other))
			}
			w.expect(s, nil, own)
			if n := len(s.clock.restores[0].discarded); n != maxPeriods {
				w.t.Errorf("got %d periods, want %d", n, maxPeriods)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { test(&world{t: t, now: epoch, writes: map[string]Moment{}}) })
	}
}

// A recovery records its gap even if the survivor's format could not.
func TestRecoveryOfVersion8RecordsTheGap(t *testing.T) {
	s := New()
	s.ApplyEntry(Entry{Index: 1, Term: 1, Version: version8, Time: epoch, Commands: []*pb.Command{put("k", "kept")}}, nil)
	s.ForceNewCluster(2, 1, epoch.Add(time.Hour), "new", "node0")
	s.Apply(3, 2, []*pb.Command{command.Noop()})
	w := &world{t: t, writes: map[string]Moment{"kept": {1, epoch}, "missed": {2, epoch.Add(time.Minute)}}}
	w.expect(&timed{State: s}, []string{"kept"}, []string{"missed"})
	if got := s.MinVersion(); got != version9 {
		t.Errorf("the cluster admits members of version %d, want %d", got, version9)
	}
}

// A restore keeps all of the backup's recent history, however often it is repeated and however far the
// revisions jump. Watchers and listings still start over, and the limits still apply.
func TestRestoreKeepsTheRecentHistory(t *testing.T) {
	w := &world{t: t, now: epoch, writes: map[string]Moment{}}
	s, other := w.found("own"), w.found("other")
	s.must(command.Configure(&pb.Settings{JournalBytes: new(uint64(0)), HistoryRevisions: new(uint64(8))}))
	w.write(other, "other")
	known := []string{"first", "second", "third"}
	for _, value := range known {
		w.write(s, value)
		saved := w.backup(s)
		w.restore(s, w.backup(other))
		w.write(s, "lost")
		w.restore(s, saved)
	}
	w.restore(s, w.backup(s))
	w.expect(s, known, []string{"lost"})
	for _, state := range []*State{s.State, restored(t, s.State)} {
		first := w.writes["first"].Revision
		_, _, watchErr := state.Events(Prefix(""), Position{Revision: first}, 0)
		_, _, readErr := state.GetAt([]byte("k"), first)
		if !errors.As(watchErr, new(*CompactedError)) || !errors.As(readErr, new(*CompactedError)) || state.Oldest() != state.Revision() {
			t.Errorf("across the gap: got %v and %v with the oldest revision %d, want it compacted", watchErr, readErr, state.Oldest())
		}
	}
	if r := s.must(revertOf(Prefix(""), w.writes["first"].Revision, 0)); r.Written != 1 {
		t.Errorf("a revert to the first write: got %+v, want one key written", r)
	}
	for range 8 {
		w.write(s, "later")
	}
	if s.history.oldest != s.Revision()-8 {
		t.Errorf("the history begins at %d, want %d", s.history.oldest, s.Revision()-8)
	}
}
