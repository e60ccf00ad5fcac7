package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/kubernetes"
)

var (
	pastSteps = flag.Int("past.steps", 10_000, "number of steps of TestPastAgainstModel")
	pastSeed  = flag.Uint64("past.seed", 1, "seed of its first run")
)

const (
	stepsPerRun = 250
	year        = 365 * 24 * time.Hour
)

var (
	pastKeys   = []string{"/registry/1", "/registry/2", "_locks/1", "a/1", "a/2", "a/3", "a/lock", "b/1", "b/2", "b/lock", "c"}
	pastRanges = []Range{{}, Prefix("/registry/"), Single("/registry/2"), Prefix("a/"), Prefix("b/"), {"a/2", "b/2"}, Single("a/1"), Single("a/lock"), Single("c")}
)

// TestPastAgainstModel keeps every version of every key, and requires each answer about the past to
// be right or explicitly unknown, and known where the documentation promises that.
func TestPastAgainstModel(t *testing.T) {
	counts := map[string]int{}
	for run := range uint64(max(1, *pastSteps/stepsPerRun)) {
		m := newPastModel(t, *pastSeed+run, counts)
		for range stepsPerRun {
			m.step()
		}
	}
	t.Log(counts)
}

// keyState is all keys at a revision.
type keyState map[string]KeyValue

// instant is a moment at which the model has noted the newest revision.
type instant struct {
	time     time.Time
	revision uint64
}

// lineage is what the history promises to know. A restore brings back that of its backup.
type lineage struct {
	revisions []uint64  // not discarded by a restore, and not from before version 9
	instants  []instant // likewise, and not next to a wrong clock
	purged    bool
	hiddenTo  time.Time // a clock that was ahead has dated a discarded past up to this time
}

func (l *lineage) clone() lineage {
	return lineage{slices.Clone(l.revisions), slices.Clone(l.instants), l.purged, l.hiddenTo}
}

// keepShared withdraws the promise for the moments that another lineage lacks.
func (l *lineage) keepShared(other lineage) {
	l.revisions = slices.DeleteFunc(l.revisions, func(r uint64) bool { return !slices.Contains(other.revisions, r) })
	l.instants = slices.DeleteFunc(l.instants, func(at instant) bool { return !slices.Contains(other.instants, at) })
}

type pastBackup struct {
	file   []byte
	origin string
	keys   keyState
	lineage
}

// announced is a dry run that is applied later.
type announced struct {
	revert *pb.Revert
	keys   map[string]bool
}

type pastModel struct {
	*rand.Rand
	t      *testing.T
	seed   uint64
	counts map[string]int

	quiet, busy *State // the second deletes in bulk, reads in small chunks, and restarts
	version     uint32
	index       uint64
	lease       uint64
	lossless    bool // the journal has room for everything

	now      time.Time     // the real time
	skew     time.Duration // of the leader's clock
	ahead    time.Time     // the latest time that a clock has shown while it was ahead
	drifting bool          // clocks are wrong by minutes, not by years
	frozen   bool          // version 8 has seen a clock that was ahead
	settled  time.Time     // no time before it is promised; zero until the next write

	wasBehind bool // a clock has been behind by years

	states    map[uint64]keyState
	revisions []uint64
	instants  []instant
	leased    map[string]bool // keys that have ever had a lease
	encrypted bool            // "/registry/1" has had an encrypted value; no other key gets one
	promised  lineage
	backups   []pastBackup
	announced *announced
}

func newPastModel(t *testing.T, seed uint64, counts map[string]int) *pastModel {
	m := &pastModel{
		Rand: rand.New(rand.NewPCG(seed, 0)), t: t, seed: seed, counts: counts, now: epoch, settled: epoch,
		states: map[uint64]keyState{0: {}}, revisions: []uint64{0}, leased: map[string]bool{},
	}
	m.version, m.drifting = oneOf[uint32](m, version8, newest, newest, newest), m.IntN(4) == 0
	budget := oneOf[uint64](m, 0, 2000, 10_000, 1<<20, 1<<20)
	m.lossless = budget == 1<<20
	m.found()
	m.apply(command.Configure(&pb.Settings{JournalBytes: &budget, HistoryRevisions: new(oneOf[uint64](m, 1, 3, 10, 50))}))
	return m
}

func oneOf[T any](m *pastModel, all ...T) T { return all[m.IntN(len(all))] }

// recent picks from all, and prefers the last few.
func recent[T any](m *pastModel, all []T) T {
	return oneOf(m, all[max(0, len(all)-oneOf(m, 3, 20, len(all))):]...)
}

func (m *pastModel) failf(format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("-past.seed %d, entry %d: %s", m.seed, m.index, fmt.Sprintf(format, args...))
}

// found starts a new cluster.
func (m *pastModel) found() {
	m.quiet = New()
	m.setBusy(New())
	m.entry(command.InitCluster(fmt.Sprint("cluster", m.index)))
}

func (m *pastModel) setBusy(s *State) {
	m.busy = s
	s.bulkFrom, s.sweeps, s.chunkKeys = 1+m.IntN(3), m.IntN(3), 1+m.IntN(3)
	s.alwaysByKey = s.sweeps == 1
}

// entry applies a command to both replicas.
func (m *pastModel) entry(c *pb.Command) Result {
	m.index++
	e := Entry{Index: m.index, Term: 1, Version: m.version, Time: m.now.Add(m.skew), Commands: []*pb.Command{c}}
	if m.skew > 0 && e.Time.After(m.ahead) {
		m.ahead = e.Time
	}
	r := m.quiet.ApplyEntry(e, nil)[0]
	if other := m.busy.ApplyEntry(e, nil)[0]; !reflect.DeepEqual(r, other) {
		m.failf("%v has the results %+v and %+v", c, r, other)
	}
	if next := m.quiet.Successor(); next != nil {
		m.quiet = next
		m.setBusy(m.busy.Successor())
	}
	return r
}

// apply is entry, and notes the new state.
func (m *pastModel) apply(c *pb.Command) Result {
	before := m.quiet.Revision()
	r := m.entry(c)
	if r.Revision == before {
		return r
	}
	if last := m.revisions[len(m.revisions)-1]; r.Revision <= last {
		m.failf("revision %d follows revision %d", r.Revision, last)
	}
	page, _ := m.quiet.List(Query{})
	state := keyState{}
	for _, kv := range page.Items {
		state[kv.Key], m.leased[kv.Key] = kv, m.leased[kv.Key] || kv.Lease != 0
	}
	m.states[r.Revision], m.revisions = state, append(m.revisions, r.Revision)
	if m.version >= version9 {
		m.promised.revisions = append(m.promised.revisions, r.Revision)
	}
	if m.settled.IsZero() && m.skew == 0 {
		m.settled = m.now.Add(time.Minute)
	}
	return r
}

func (m *pastModel) step() {
	m.wait(oneOf(m, 0, 0, time.Second, 7*time.Second, 25*time.Second, 15*time.Hour))
	switch n := m.IntN(200); {
	case n < 125:
		m.change()
	case n < 140:
		m.revertChange()
	case n < 165:
		m.revert()
	case n < 175:
		m.announce()
	case n < 185:
		m.applyAnnounced()
	case n < 189:
		m.configure()
	case n < 193:
		m.setClock()
	case n < 194 && m.IntN(3) == 0:
		in := oneOf(m, pastRanges...)
		m.apply(command.Purge([]byte(in.From), []byte(in.To)))
		m.promised.purged = true
	case n < 196:
		m.restart()
	case m.version < version9:
		m.version, m.frozen = newest, false
		m.apply(command.Noop())
	case n < 198:
		m.backUp()
	default:
		m.restore()
	}
	m.checkListing()
	m.checkChange()
}

// wait lets time pass, and notes an instant on the way.
func (m *pastModel) wait(d time.Duration) {
	if d == 0 {
		return
	}
	if m.drifting { // a long pause would hide that the clock goes back
		d = min(d, time.Minute)
	}
	at := instant{m.now.Add(time.Duration(m.Int64N(d.Milliseconds())) * time.Millisecond), m.quiet.Revision()}
	if m.drifting { // nothing tells which clock is right, so a time means what any of them showed
		at.time = at.time.Add(m.skew)
	}
	m.now, m.instants = m.now.Add(d), append(m.instants, at)
	if !m.drifting && m.skew == 0 && m.version >= version9 && !m.settled.IsZero() && at.time.After(m.settled) {
		m.promised.instants = append(m.promised.instants, at)
	}
}

// withdrawPause withdraws the promise for the instants since the last write. A clock that jumps
// next cannot be told from that pause.
func (l *lineage) withdrawPause(revision uint64) {
	l.instants = slices.DeleteFunc(l.instants, func(at instant) bool { return at.revision == revision })
}

// setClock elects a leader with a wrong clock, or one with the right clock after that.
func (m *pastModel) setClock() {
	m.apply(command.Noop())
	switch {
	case m.skew != 0:
		if m.skew < 0 {
			m.settled = time.Time{}
		}
		m.skew = 0
	case m.drifting && m.version < version9:
	case m.drifting:
		m.skew = oneOf(m, -10*time.Minute, -5*time.Second, 5*time.Second, 10*time.Minute)
	case m.version < version9:
		m.skew, m.frozen = 5*year, true
	default:
		m.skew = oneOf(m, -30*year, -2*year, year, 5*year)
		m.wasBehind = m.wasBehind || m.skew < 0
		m.promised.withdrawPause(m.quiet.Revision())
	}
	m.apply(command.Noop())
}

func (m *pastModel) change() {
	key, value := []byte(oneOf(m, pastKeys...)), fmt.Append(nil, m.IntN(oneOf(m, 3, 200)))
	if string(key) == "/registry/1" && m.IntN(3) == 0 {
		value, m.encrypted = []byte(kubernetes.EncryptedPrefix), true
	}
	switch n := m.IntN(20); {
	case n < 9:
		m.apply(command.Write(command.Put(key, value)))
	case n < 10:
		m.apply(command.Write(command.Put(key, value), command.Delete([]byte(oneOf(m, pastKeys...))), command.Put([]byte(oneOf(m, pastKeys...)), nil)))
	case n < 13:
		m.apply(command.Write(command.Delete(key)))
	case n < 14:
		in := oneOf(m, pastRanges...)
		m.apply(command.Write(command.DeleteRange([]byte(in.From), []byte(in.To))))
	case n < 17:
		if _, found := m.quiet.FindLease(m.lease); !found {
			m.lease = m.apply(command.GrantLease(time.Minute)).ID
		}
		m.apply(command.Write(command.PutLeased([]byte(oneOf(m, "a/lock", "b/lock", "b/2", "_locks/1")), value, m.lease)))
	case n < 19:
		m.apply(command.RevokeLease(m.lease, 0))
	default:
		m.compact()
	}
}

// compact compacts up to the newest revision, which must drop the plain versions of an encrypted object.
func (m *pastModel) compact() {
	revision, before := m.quiet.Revision(), m.quiet.history.compacted
	m.apply(oneOf(m, command.Compact(revision), command.CompactAsEtcd(max(revision, 2)-1)))
	if m.version < version13 || revision <= max(before, 1) || m.states[revision]["/registry/1"].Value.String() != kubernetes.EncryptedPrefix {
		return
	}
	m.counts["encrypted"]++
	for _, c := range allChanges(m.quiet, Single("/registry/1"), 0) {
		for _, kv := range []*KeyValue{c.Before, c.After} {
			if kv != nil && kv.Value.String() != kubernetes.EncryptedPrefix {
				m.failf("the compaction at revision %d has left %+v", revision, kv)
			}
		}
	}
}

// configure sets limits that a revert can exceed, or lifts them.
func (m *pastModel) configure() {
	m.apply(command.Configure(&pb.Settings{QuotaBytes: new(oneOf[uint64](m, 0, 0, 0, 400)), MaxValueBytes: new(oneOf[uint64](m, 9, 9, 9, 2))}))
}

func (m *pastModel) restart() {
	m.setBusy(restored(m.t, m.busy))
	a, b := &m.busy.clock, &m.quiet.clock
	if m.busy.Summary() != m.quiet.Summary() || a.now != b.now || a.dayAgo != b.dayAgo || !slices.Equal(a.marks, b.marks) || !slices.Equal(a.eras, b.eras) {
		m.failf("the replicas are at %+v and %+v, with the clocks %+v and %+v", m.busy.Summary(), m.quiet.Summary(), a, b)
	}
}

func (m *pastModel) backUp() {
	if m.drifting { // a restore would discard the knowledge that clocks have shown a time twice
		return
	}
	b := pastBackup{snapshotOf(m.t, m.busy), m.busy.cluster.id, m.states[m.quiet.Revision()], m.promised.clone()}
	b.withdrawPause(m.quiet.Revision())
	m.backups = append(m.backups, b)
}

// restore restores a backup, into the same cluster or into a new one.
func (m *pastModel) restore() {
	if len(m.backups) == 0 {
		return
	}
	b := oneOf(m, m.backups...)
	m.wait(time.Second)
	// A new cluster cannot know of the revisions that a restore with a wrong clock has skipped.
	if m.skew == 0 && m.quiet.Revision() < uint64(m.now.UnixMicro()) && m.IntN(2) == 0 {
		m.found()
	}
	m.apply(command.Configure(&pb.Settings{QuotaBytes: new(uint64(0))}))
	m.apply(command.StageBackup(m.index, 0, b.file))
	next := b.clone()
	if b.origin != m.quiet.cluster.id && m.quiet.Revision() > 0 { // the cluster's own past is discarded
		next.keepShared(m.promised)
		next.hiddenTo = m.ahead
	}
	if m.wasBehind { // by that clock, any instant may lie in what a restore has discarded
		next.instants = nil
	}
	m.promised, m.settled = next, time.Time{}
	want, now := maps.Clone(b.keys), m.states[m.quiet.Revision()]
	maps.DeleteFunc(want, func(key string, kv KeyValue) bool {
		lock := kv.Lease != 0 && (strings.HasPrefix(key, "_locks/") || key == fmt.Sprintf("b/%x", kv.Lease))
		return lock && b.origin == m.quiet.cluster.id && now[key].CreateRevision != kv.CreateRevision
	})
	if r := m.apply(command.RestoreBackup(m.index-1, uint64(len(b.file)), false)); r.Err != nil {
		m.failf("restore: %v", r.Err)
	}
	if got := m.states[m.quiet.Revision()]; !maps.EqualFunc(got, want, sameContents) {
		m.failf("the restore has the keys %v, want %v", got, want)
	}
	m.counts["restores"]++
	m.counts["ended locks"] += len(b.keys) - len(want)
}

// question is a moment to ask about, and the truth.
type question struct {
	Span
	revision uint64
	promised bool // the moment is in the history, and not next to a wrong clock
}

// question picks a revision or a time.
func (m *pastModel) question() (q question, ok bool) {
	if wrongClock := m.frozen || m.skew != 0 && !m.drifting; wrongClock || len(m.instants) == 0 || m.IntN(2) == 0 {
		r := recent(m, m.revisions)
		return question{Span{r, r}, r, slices.Contains(m.promised.revisions, r)}, true
	}
	at := recent(m, m.instants)
	promised := at.time.After(m.promised.hiddenTo) && slices.Contains(m.promised.instants, at) && slices.Contains(m.promised.revisions, at.revision)
	span, err := m.busy.SpanAt(at.time)
	if _, early := errors.AsType[*BeforeHistoryError](err); err != nil && (promised || !early) {
		m.failf("at %v: %v", at.time, err)
	}
	return question{span, at.revision, promised}, err == nil
}

// refused reports whether an error says that the history lacks a moment.
func refused(err error) bool {
	_, early := errors.AsType[*BeforeHistoryError](err)
	_, discarded := errors.AsType[*RestoredError](err)
	return early || discarded
}

// interrupter changes keys whenever a reader takes the lock.
type interrupter struct{ *pastModel }

func (i interrupter) Lock()   { i.change(); i.busy.mu.RLock() }
func (i interrupter) Unlock() { i.busy.mu.RUnlock() }

// checkListing lists keys as they were, in pages, sometimes while they change.
func (m *pastModel) checkListing() {
	at, ok := m.question()
	if !ok {
		return
	}
	in, lock := oneOf(m, pastRanges...), m.busy.mu.RLocker()
	if m.IntN(8) == 0 {
		lock = interrupter{m}
	}
	listed, incomplete := map[string]Difference{}, false
	for q, more := (DiffQuery{Range: in, Then: at.First, Last: at.Last, Past: true, Limit: oneOf(m, 1, 3, 100)}), true; more; {
		page, err := m.busy.diff(q, lock)
		if refused(err) && !at.promised {
			m.counts["refused"]++
			return
		} else if err != nil {
			m.failf("list %q at %+v: %v", in, at, err)
		}
		for _, d := range page.Items {
			listed[d.Key] = d
		}
		incomplete = incomplete || page.Incomplete
		q.From, more = page.Next, page.Next != ""
	}
	for _, key := range pastKeys {
		if d, found := listed[key]; in.Contains(key) {
			m.checkAnswer(at, key, d, !found && incomplete)
		} else if found {
			m.failf("a listing of %q has %q", in, key)
		}
	}
	if incomplete && m.mustKnow(at, in) {
		m.failf("a listing of %q at %+v is incomplete", in, at)
	}
}

// checkChange makes a dry run of the revert of one revision, while keys change.
func (m *pastModel) checkChange() {
	revert, ok := m.changeToRevert()
	if !ok || m.IntN(4) > 0 {
		return
	}
	plan, got := revertPlan{Revert: revert, state: m.busy, lock: interrupter{m}}, keyState{}
	err := plan.run(func(p pair) { got[p.key] = *cmp.Or(p.then.rec.optional(), new(KeyValue)) })
	if !errors.As(err, new(*CompactedError)) { // the revision that it examined has left the history meanwhile
		m.checkUndo(revert, m.states[plan.now], got, err)
	}
}

// changeToRevert picks a revision, other than a restore, and a range.
func (m *pastModel) changeToRevert() (_ *pb.Revert, ok bool) {
	revision, in := recent(m, m.revisions), oneOf(m, pastRanges...)
	ok = m.version >= version12 && revision > 0 && slices.Contains(m.revisions, revision-1)
	return &pb.Revert{From: []byte(in.From), To: []byte(in.To), Revision: revision - 1, Change: true}, ok
}

// revertChange reverts one revision, and requires that its dry run agrees.
func (m *pastModel) revertChange() {
	revert, ok := m.changeToRevert()
	if !ok {
		return
	}
	revision := m.quiet.Revision()
	was, dry, r := m.states[revision], m.busy.DryRun(command.Revert(revert)), m.apply(command.Revert(revert))
	if dry.Revision = r.Revision; fmt.Sprint(dry.Err) != fmt.Sprint(r.Err) || r.Err == nil && !reflect.DeepEqual(dry, r) {
		m.failf("the dry run of %v is %+v, the revert %+v", revert, dry, r)
	}
	got := keyState{}
	for _, key := range pastKeys {
		if now := m.states[m.quiet.Revision()][key]; !reflect.DeepEqual(now, was[key]) {
			got[key] = now
		}
	}
	if uint64(len(got)) != r.Written+r.Deleted || m.quiet.Revision() != revision+min(1, uint64(len(got))) {
		m.failf("%v at revision %d has the result %+v, and changed %v", revert, revision, r, got)
	}
	if !errors.Is(r.Err, ErrFull) && !errors.Is(r.Err, ErrTooLarge) {
		m.checkUndo(revert, was, got, r.Err)
	}
}

func sameContents(a, b KeyValue) bool {
	return a.Key == b.Key && bytes.Equal(a.Value.Bytes(), b.Value.Bytes())
}

// checkUndo checks the keys that the revert of one revision changes in the state now, or its error.
func (m *pastModel) checkUndo(revert *pb.Revert, now, got keyState, err error) {
	in, revision := Range{string(revert.GetFrom()), string(revert.GetTo())}, revert.GetRevision()+1
	promised := slices.Contains(m.promised.revisions, revision-1) && slices.Contains(m.promised.revisions, revision)
	if errors.As(err, new(*IncompleteError)) && !m.mustKnow(question{revision: revision - 1, promised: promised}, in) || refused(err) && !promised {
		m.counts["unknown changes"]++
		return
	}
	want, conflicts, undone, doubtful := keyState{}, 0, 0, false
	for _, key := range pastKeys {
		before, after := m.states[revision-1][key], m.states[revision][key]
		switch {
		case !in.Contains(key) || sameContents(before, after):
		case before.Lease != 0 && after.CreateRevision == revision && revision-1 < m.busy.Oldest():
			doubtful = true // the journal has this key's creation, but not its deletion just before
		case before.Lease != 0 || after.Lease != 0:
		case now[key].Lease != 0 && revision-1 < m.busy.Oldest():
			doubtful = true // the journal may not tell that the revision changed this key
		case now[key].Lease == 0 && sameContents(now[key], before):
			undone++
		case now[key].Lease != 0 || !sameContents(now[key], after):
			conflicts++
		default:
			want[key] = before
		}
	}
	conflict := conflicts > 0 || undone > 0 && len(want) == 0
	switch changed := errors.As(err, new(*ChangedError)); {
	case changed && (conflict || doubtful):
		m.counts["conflicts"]++
	case err == nil && (!conflict || doubtful && conflicts == 0) && maps.EqualFunc(got, want, sameContents):
		m.counts["changes"]++
	default:
		m.failf("%v changes %v, with the error %v; want %v, with %d conflicts and %d keys that are reverted", revert, got, err, want, conflicts, undone)
	}
}

// mustKnow reports whether the documentation promises an answer for all keys of a range.
func (m *pastModel) mustKnow(at question, in Range) bool {
	leased := slices.ContainsFunc(pastKeys, func(key string) bool { return in.Contains(key) && m.leased[key] })
	dropped := m.promised.purged || m.encrypted && in.Contains("/registry/1")
	return at.promised && (at.revision >= m.busy.Oldest() || m.lossless && !dropped && !leased)
}

func (m *pastModel) checkAnswer(at question, key string, d Difference, mayBeMissing bool) {
	want, existed := m.states[at.revision][key]
	switch {
	case d.Unknown && !m.mustKnow(at, Single(key)), mayBeMissing && (!existed || !m.mustKnow(at, Single(key))):
		m.counts["unknown"]++
	case !d.Unknown && d.Then == nil && !existed:
		m.counts["absent"]++
	case d.Then != nil && existed && reflect.DeepEqual(*d.Then, want):
		m.counts["values"]++
	default:
		m.failf("at %+v, %q is %+v (%+v), want %+v", at, key, d, d.Then, want)
	}
}

func (m *pastModel) revertTo(at question) *pb.Revert {
	in := oneOf(m, pastRanges...)
	r := &pb.Revert{From: []byte(in.From), To: []byte(in.To), Revision: at.First, Partial: m.IntN(2) == 0}
	if at.Last > at.First {
		r.LastRevision = at.Last
	}
	return r
}

// version8GetsWrong reports whether that version would change other keys than the dry run, or is unable to tell.
func (m *pastModel) version8GetsWrong(r *pb.Revert, dry Result) bool {
	old := revertPlan{Revert: r, state: m.busy, lock: m.busy.mu.RLocker(), version8: true}
	err := old.run(func(pair) {})
	return r.GetLastRevision() != 0 || errors.As(err, new(*CompactedError)) || err == nil && (dry.Err != nil || dry.Deleted != old.result.Deleted)
}

func (m *pastModel) revert() {
	at, ok := m.question()
	if !ok {
		return
	}
	revert := m.revertTo(at)
	was, dry := m.states[m.quiet.Revision()], m.busy.DryRun(command.Revert(revert))
	if m.version < version9 && m.version8GetsWrong(revert, dry) { // no release has proposed it
		return
	}
	r, in := m.apply(command.Revert(revert)), Range{string(revert.GetFrom()), string(revert.GetTo())}
	if dry.Revision = r.Revision; m.version >= version9 && ((dry.Err == nil) != (r.Err == nil) || r.Err == nil && !reflect.DeepEqual(dry, r)) {
		m.failf("the dry run of %v is %+v, the revert %+v", revert, dry, r)
	}
	_, incomplete := errors.AsType[*IncompleteError](r.Err)
	switch {
	case r.Err == nil:
		m.counts["reverts"]++
	case errors.Is(r.Err, ErrFull), errors.Is(r.Err, ErrTooLarge), incomplete && !m.mustKnow(at, in), refused(r.Err) && !at.promised:
	default:
		m.failf("%v at %+v: %v", revert, at, r.Err)
	}
	// Version 8 does not say whether keys may be missing.
	whole := !revert.GetPartial() || r.Skipped == 0 && !r.Incomplete && m.version >= version9
	for _, key := range pastKeys {
		got, want := m.states[r.Revision][key], m.states[at.revision][key]
		kept, reverted := reflect.DeepEqual(got, was[key]), got.Key == want.Key && bytes.Equal(got.Value.Bytes(), want.Value.Bytes())
		if r.Err != nil || !in.Contains(key) || was[key].Lease != 0 || want.Lease != 0 {
			reverted = false
		} else if whole {
			kept = false
		}
		if !kept && !reverted {
			m.failf("after %v with result %+v, %q is %+v; it was %+v, and at the target %+v", revert, r, key, got, was[key], want)
		}
	}
}

// announce makes a dry run, and notes the keys that it would change.
func (m *pastModel) announce() {
	at, ok := m.question()
	if !ok || m.version < version9 {
		return
	}
	a := &announced{m.revertTo(at), map[string]bool{}}
	plan := revertPlan{Revert: a.revert, state: m.busy, lock: m.busy.mu.RLocker()}
	if plan.run(func(p pair) { a.keys[p.key] = true }) == nil && plan.result.Revision > 0 {
		a.revert.ExpectedRevision, m.announced = plan.result.Revision, a
	}
}

// applyAnnounced checks that a revert with an expected revision does no more than its dry run said.
func (m *pastModel) applyAnnounced() {
	a := m.announced
	if m.announced = nil; a == nil {
		return
	}
	if m.IntN(2) == 0 { // keys that the dry run has skipped are gone
		m.apply(command.RevokeLease(m.lease, 0))
	}
	was, seen := m.states[m.quiet.Revision()], m.states[a.revert.GetExpectedRevision()]
	now := m.states[m.apply(command.Revert(a.revert)).Revision]
	for _, key := range pastKeys {
		if !reflect.DeepEqual(now[key], was[key]) && (!a.keys[key] || !reflect.DeepEqual(was[key], seen[key])) {
			m.failf("%v changed %q from %+v; its dry run saw %+v and announced %q", a.revert, key, was[key], seen[key], slices.Sorted(maps.Keys(a.keys)))
		}
	}
}
