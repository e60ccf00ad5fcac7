package cluster

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"unicode"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

// The keys under which hashicorp/raft saves its term, and a vote in two steps (persistVote in its
// raft.go).
const (
	voteTerm      = "LastVoteTerm"
	voteCandidate = "LastVoteCand"
	currentTerm   = "CurrentTerm"
)

// disk is an in-memory log store that reports changes to its log. A killed process keeps its
// disk and the next process gets a copy, so late writes of the old one are not seen.
type disk struct {
	logstore.Store
	report func(recording.Log) // adds the node's name and records the change

	mu      sync.Mutex // held while anything is written
	killed  bool
	values  map[string][]byte
	numbers map[string]uint64
	before  *uint64 // the term of the previous vote, while a new vote has a term but no candidate yet
}

func newDisk(report func(recording.Log)) *disk {
	return &disk{Store: memstore.New(), report: report, values: map[string][]byte{}, numbers: map[string]uint64{}}
}

// kill returns the disk as it would be if the process died now.
func (d *disk) kill() (*disk, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.killed = true
	next := newDisk(d.report)
	next.values, next.numbers = maps.Clone(d.values), maps.Clone(d.numbers)
	if d.before != nil { // a half-written vote does not count
		next.numbers[voteTerm] = *d.before
	}
	for key, value := range next.values {
		if err := next.Store.Set([]byte(key), value); err != nil {
			return nil, err
		}
	}
	for key, n := range next.numbers {
		if err := next.Store.SetUint64([]byte(key), n); err != nil {
			return nil, err
		}
	}
	logs, err := entriesOf(d.Store)
	if err != nil {
		return nil, err
	}
	return next, next.Store.StoreLogs(logs)
}

func entriesOf(s logstore.Store) ([]*raft.Log, error) {
	first, err := s.FirstIndex()
	if err != nil || first == 0 {
		return nil, err
	}
	last, err := s.LastIndex()
	if err != nil {
		return nil, err
	}
	var all []*raft.Log
	for i := first; i <= last; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); err == nil { // there may be a gap after a snapshot
			all = append(all, &l)
		}
	}
	return all, nil
}

// vote returns the node's latest vote.
func (d *disk) vote() (term uint64, candidate string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.before != nil {
		return 0, ""
	}
	return d.numbers[voteTerm], string(d.values[voteCandidate])
}

// StoreLog implements raft.LogStore.
func (d *disk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (d *disk) StoreLogs(logs []*raft.Log) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.Store.StoreLogs(logs); err != nil || len(logs) == 0 {
		return err
	}
	entries := make([]recording.Entry, len(logs))
	for i, l := range logs {
		entries[i] = describe(l)
	}
	d.changed(logs[0].Index, entries)
	return nil
}

// DeleteRange implements raft.LogStore.
func (d *disk) DeleteRange(low, high uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	last, err := d.LastIndex()
	if err != nil {
		return err
	}
	if err := d.Store.DeleteRange(low, high); err != nil {
		return err
	}
	from := last + 1
	if high >= last {
		from = low
	}
	d.changed(from, nil)
	return nil
}

// changed reports that the entries starting at from were replaced. The caller holds mu.
func (d *disk) changed(from uint64, entries []recording.Entry) {
	first, err := d.FirstIndex()
	if err != nil || d.killed {
		return
	}
	d.report(recording.Log{First: first, From: from, Entries: entries})
}

// Set implements raft.StableStore.
func (d *disk) Set(key, value []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if string(key) == voteCandidate {
		d.before = nil
	}
	d.values[string(key)] = append([]byte{}, value...)
	return d.Store.Set(key, value)
}

// SetUint64 implements raft.StableStore.
func (d *disk) SetUint64(key []byte, value uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if before := d.numbers[string(key)]; string(key) == voteTerm {
		d.before = &before
	}
	d.numbers[string(key)] = value
	return d.Store.SetUint64(key, value)
}

// term returns the latest saved term.
func (d *disk) term() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.numbers[currentTerm]
}

// snapshots is one process's view of its machine's snapshots. What the process writes after it
// was killed is discarded.
type snapshots struct {
	*node.MemorySnapshots
	killed atomic.Bool
}

// Create implements raft.SnapshotStore.
func (s *snapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.MemorySnapshots.Create(version, index, term, c, at, t)
	if err != nil {
		return nil, err
	}
	return &snapshotSink{sink, s}, nil
}

// newest returns the last index that the newest snapshot covers, or 0.
func (s *snapshots) newest() uint64 {
	metas, err := s.List()
	if err != nil || len(metas) == 0 {
		return 0
	}
	return metas[0].Index
}

type snapshotSink struct {
	raft.SnapshotSink
	of *snapshots
}

// Close publishes the snapshot, unless its process was killed.
func (s *snapshotSink) Close() error {
	if s.of.killed.Load() {
		return s.Cancel()
	}
	return s.SnapshotSink.Close()
}

// The kinds of entries.
const (
	kindWrite    = "write"
	kindDelete   = "delete"
	kindNoop     = "noop"
	kindMembers  = "members"
	kindInternal = "internal"
)

// describe summarizes a log entry.
func describe(l *raft.Log) recording.Entry {
	e := recording.Entry{Index: l.Index, Term: l.Term, Kind: kindInternal}
	switch l.Type {
	case raft.LogConfiguration:
		e.Kind, e.Text = kindMembers, "members"
	case raft.LogNoop, raft.LogBarrier:
		e.Kind, e.Text = kindNoop, "new leader"
	case raft.LogCommand:
		commands, err := command.Decode(l.Data)
		if err != nil || len(commands) == 0 {
			e.Text = "invalid entry"
			break
		}
		if len(commands) > 1 { // only in the entry that bootstrap writes
			e.Text = "member versions"
			break
		}
		e.Kind, e.Text = describeCommand(commands[0])
	}
	return e
}

func describeCommand(c *pb.Command) (kind, text string) {
	switch op := c.GetOp().(type) {
	case *pb.Command_Write:
		mutations := op.Write.GetMutations()
		if len(mutations) == 0 {
			break
		}
		key := shorten(string(mutations[0].GetKey()), maxKeyShown)
		if _, deletes := mutations[0].GetAction().(*pb.Mutation_Delete); deletes {
			return kindDelete, key
		}
		return kindWrite, key + " = " + shorten(string(mutations[0].GetPut()), maxValueShown)
	case *pb.Command_Noop:
		return kindNoop, "leader is ready"
	case *pb.Command_InitCluster:
		return kindInternal, "cluster name"
	case *pb.Command_SetMember:
		return kindInternal, fmt.Sprintf("address of %s", op.SetMember.GetMember().GetId())
	}
	return kindInternal, "housekeeping"
}

const (
	maxKeyShown   = 40 // characters
	maxValueShown = 60
)

// shorten truncates s and replaces unprintable characters.
func shorten(s string, limit int) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '·'
	}, s)
	if letters := []rune(s); len(letters) > limit {
		return string(letters[:limit-1]) + "…"
	}
	return s
}
