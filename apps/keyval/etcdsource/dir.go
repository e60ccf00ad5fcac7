package etcdsource

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime/debug"
	"slices"

	bolterrors "go.etcd.io/bbolt/errors"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcdsnap"
)

var (
	bucketMembers = []byte("members")
	bucketAlarms  = []byte("alarm")

	keyApplied        = []byte("consistent_index")
	keyAppliedTerm    = []byte("term")
	keyStorageVersion = []byte("storageVersion")
	keyAuthRevision   = []byte("authRevision")
)

// A Dir is the data of an etcd member that is not running: its database, with all later entries of its
// log applied. That includes entries that are not known to be committed, as it would if the member
// became the leader. etcd cannot start on the files until Close.
type Dir struct {
	Source
	Contents

	Cluster     uint64
	Self        Member
	Others      []Member // ascending by id
	Term, Index uint64   // of the newest entry

	Extras *etcdsnap.Extras // nil unless the data descends from a snapshot that keyval wrote
}

// A Member is a member of an etcd cluster.
type Member struct {
	ID       uint64   `json:"id"`
	Name     string   `json:"name"` // empty if it has never started
	PeerURLs []string `json:"peerURLs"`
	Learner  bool     `json:"isLearner"`
}

// restartEtcd is the remedy for files that only etcd can make sense of.
const restartEtcd = "start etcd on all members once more, write any key, and stop it with SIGTERM; or restore a snapshot with etcdutl"

// These errors have remedies of their own.
var (
	errRemoved = errors.New("is not in its cluster, so its data may be outdated: once the others run keyval, add it again, and run keyval rejoin DIR")
	errCorrupt = errors.New("etcd has raised the alarm CORRUPT, so its members differ: with etcd, replace the member that etcdctl alarm list names, and disarm the alarm")
	errDamaged = errors.New("etcd might start, but drop what follows: continue from another member with --force-new-cluster, or restore a snapshot with etcdutl")
)

// OpenDir reads a member's database and the files of its log, oldest first. It changes none of them,
// and fails if the result could lack a write.
func OpenDir(ctx context.Context, database string, logs []string) (_ *Dir, err error) {
	var f *file
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil { // bbolt trusts its file, and this one has no checksum
			err = fmt.Errorf("%s is damaged (%v): restore a snapshot with etcdutl", database, p)
		}
		if err != nil && f != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	info, err := os.Stat(database)
	if err == nil {
		f, err = openDatabase(database)
	}
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("%s is in use: stop etcd first", database)
	case errors.Is(err, os.ErrPermission):
		return nil, fmt.Errorf("%w: run keyval as the user that ran etcd", err)
	case err != nil:
		return nil, fmt.Errorf("cannot read %s: %w: %s", database, err, restartEtcd)
	case info.Size() < f.tx.Size():
		return nil, fmt.Errorf("%s is truncated: restore a snapshot with etcdutl", database)
	}
	var major, minor int
	if version := f.get(bucketMeta, keyStorageVersion); version != nil {
		if _, err := fmt.Sscanf(string(version), "%d.%d", &major, &minor); err != nil || major > 3 || minor > 7 {
			return nil, fmt.Errorf("%s is of etcd %s, and keyval reads those up to 3.7: copy the keys with keyval import -from-etcd", database, version)
		}
	}
	d, err := f.readDir(ctx, logs)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, errRemoved), errors.Is(err, errCorrupt), errors.Is(err, errDamaged):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%w: %s", err, restartEtcd)
	}
	if d.Extras, err = f.Extras(); err != nil {
		return nil, err
	}
	return d, nil
}

func (f *file) readDir(ctx context.Context, logs []string) (*Dir, error) {
	w, err := readWAL(logs, f.number(bucketMeta, keyApplied))
	if err != nil {
		return nil, fmt.Errorf("%w; %w", err, errDamaged)
	}
	d := &Dir{Source: f, Cluster: w.cluster, Term: w.last.term, Index: w.last.index}
	if w.applied > d.Index { // a follower applies committed entries while it stores them
		d.Term, d.Index = max(d.Term, f.number(bucketMeta, keyAppliedTerm)), w.applied
	}
	contents, err := f.newest(ctx, "")
	if err != nil {
		return nil, err
	}
	members, err := f.members(w)
	if err != nil {
		return nil, fmt.Errorf("its members cannot be read: %w", err)
	}
	if err := contents.replay(ctx, w.requests, members); err != nil {
		return nil, err
	}
	d.Contents, d.Self = contents, members[w.member]
	if d.Self.ID == 0 {
		return nil, fmt.Errorf("member %x %w", w.member, errRemoved)
	}
	delete(members, w.member)
	d.Others = slices.SortedFunc(maps.Values(members), func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return d, nil
}

// get returns nil if the bucket or the key is missing.
func (f *file) get(bucket, key []byte) []byte {
	if b := f.tx.Bucket(bucket); b != nil {
		return b.Get(key)
	}
	return nil
}

// number returns 0 if there is none.
func (f *file) number(bucket, key []byte) uint64 {
	if b := f.get(bucket, key); len(b) == 8 {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// each visits the entries of a bucket that may be missing.
func (f *file) each(bucket []byte, visit func(key, value []byte) error) error {
	if b := f.tx.Bucket(bucket); b != nil {
		return b.ForEach(visit)
	}
	return nil
}

// An alarm is one that a member has raised.
type alarm struct {
	member uint64
	kind   pb.AlarmType
}

func (f *file) alarms() (map[alarm]bool, error) {
	all := map[alarm]bool{}
	return all, f.each(bucketAlarms, func(key, _ []byte) error {
		var a pb.AlarmMember
		err := proto.Unmarshal(key, &a)
		all[alarm{a.GetMemberID(), a.GetAlarm()}] = true
		return err
	})
}

// members returns the members as of the newest entry, by id. The log takes precedence: before etcd
// 3.6, the database can list members of the cluster that it was restored from, and promoted learners
// as learners.
func (f *file) members(w *wal) (map[uint64]Member, error) {
	stored := map[uint64]Member{}
	err := f.each(bucketMembers, func(_, value []byte) error {
		var m Member
		err := json.Unmarshal(value, &m)
		stored[m.ID] = m
		return err
	})
	if err != nil {
		return nil, err
	}
	members, after := map[uint64]Member{}, uint64(0)
	switch s := w.snapshot(); {
	case !w.hasGap:
	case len(s.voters) == 0:
		members, after = maps.Clone(stored), s.index
	default:
		after = s.index
		for _, id := range slices.Concat(s.voters, s.learners) {
			members[id] = Member{ID: id, PeerURLs: stored[id].PeerURLs, Learner: slices.Contains(s.learners, id)}
		}
	}
	for _, e := range w.changes {
		if e.index > after {
			if err := changeMembers(members, e.data); err != nil {
				return nil, fmt.Errorf("entry %d: %w", e.index, err)
			}
		}
	}
	for id, m := range members {
		if m.Name = cmp.Or(stored[id].Name, m.Name); len(m.PeerURLs) == 0 {
			return nil, fmt.Errorf("member %x has no peer URL", id)
		}
		members[id] = m
	}
	return members, nil
}

// changeMembers applies a membership change, unless etcd rejects it.
func changeMembers(members map[uint64]Member, data []byte) error {
	const add, remove, update, addLearner = 0, 1, 2, 3
	change, err := parseMessage(data)
	if err != nil {
		return err
	}
	kind, id := change.number(2), change.number(3)
	if kind == remove {
		delete(members, id)
		return nil
	}
	var given struct {
		Member
		Promote bool `json:"isPromote"`
	}
	if err := json.Unmarshal(change.bytes[4], &given); err != nil {
		return err
	}
	for _, other := range members {
		if other.ID != id && slices.ContainsFunc(given.PeerURLs, func(url string) bool { return slices.Contains(other.PeerURLs, url) }) {
			return nil
		}
	}
	m, known := members[id]
	switch {
	case known && given.Promote:
		m.Learner = false
	case known && kind == update:
		m.PeerURLs = given.PeerURLs
	case !known && !given.Promote && (kind == add || kind == addLearner):
		m = Member{ID: id, Name: given.Name, PeerURLs: given.PeerURLs, Learner: kind == addLearner}
	default:
		return nil
	}
	members[id] = m
	return nil
}
