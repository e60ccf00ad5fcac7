package etcdsource

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"

	bolterrors "go.etcd.io/bbolt/errors"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
)

var (
	bucketMembers = []byte("members")
	bucketRemoved = []byte("members_removed")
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
	etcddata.Info

	saved *saved
	log   *wal
}

// restartEtcd is the remedy for files that only etcd can make sense of.
const restartEtcd = "start etcd on all members once more, write any key, and stop it with SIGTERM; or restore a snapshot with etcdutl"

// These errors have remedies of their own.
var (
	errRemoved = errors.New("is not in its cluster, so its data may be outdated: once the others run keyval, add it again, and run keyval rejoin -join ADDR DIR")
	errCorrupt = errors.New("etcd has raised the alarm CORRUPT, so its members differ: with etcd, replace the member that etcdctl alarm list names, and disarm the alarm")
	errDamaged = errors.New("etcd might start, but drop what follows: continue from another member with --force-new-cluster, or restore a snapshot with etcdutl")
)

// OpenDir reads a member's database and the files of its log, oldest first. It changes none of them,
// and fails if the result could lack a write.
func OpenDir(ctx context.Context, database string, logs []string) (*Dir, error) {
	return openChecked(ctx, database, func(f *file, extras *etcddata.Extras) (*Dir, error) { return f.readDir(ctx, logs, extras) })
}

// openChecked opens a database, reads it with read, and adds the remedy to any error.
func openChecked(ctx context.Context, database string, read func(*file, *etcddata.Extras) (*Dir, error)) (_ *Dir, err error) {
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
	extras, err := f.Extras()
	if err != nil {
		return nil, err
	}
	d, err := read(f, extras)
	if err == nil {
		d.StorageVersion = string(f.get(bucketMeta, keyStorageVersion))
	}
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, errRemoved), errors.Is(err, errCorrupt), errors.Is(err, errDamaged):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%w: %s", err, restartEtcd)
	}
	return d, nil
}

func (f *file) readDir(ctx context.Context, logs []string, extras *etcddata.Extras) (*Dir, error) {
	w, err := readWAL(logs, f.number(bucketMeta, keyApplied))
	if err != nil {
		return nil, fmt.Errorf("%w; %w", err, errDamaged)
	}
	// An interrupted conversion may have moved the .snap files along with the log.
	members, err := f.members(w, []string{filepath.Dir(f.db.Path()), filepath.Join(filepath.Dir(logs[0]), "..", "snap")})
	if err != nil {
		return nil, fmt.Errorf("its members cannot be read: %w", err)
	}
	self, found := members[w.member]
	if !found {
		return nil, fmt.Errorf("member %x %w", w.member, errRemoved)
	}
	d, err := f.readKeys(ctx, w, extras)
	if err != nil {
		return nil, err
	}
	delete(members, w.member)
	d.Self, d.Others = self, slices.SortedFunc(maps.Values(members), byID)
	return d, nil
}

func byID(a, b etcddata.Member) int { return cmp.Compare(a.ID, b.ID) }

// readKeys returns all of a Dir but its members.
func (f *file) readKeys(ctx context.Context, w *wal, extras *etcddata.Extras) (*Dir, error) {
	limits := fsm.New().Settings()
	h := &history{maxRevisions: limits.GetHistoryRevisions(), maxBytes: limits.GetHistoryBytes()}
	if extras != nil { // keyval applies lower limits itself
		h.maxRevisions, h.maxBytes = max(h.maxRevisions, extras.Settings.GetHistoryRevisions()), max(h.maxBytes, extras.Settings.GetHistoryBytes())
	}
	s, err := f.newest(ctx, "", h)
	if err != nil {
		return nil, err
	}
	committed, err := s.replay(ctx, w.requests, w.commit)
	if err != nil {
		return nil, err
	}
	for _, l := range s.keys {
		s.checksum += l.row.hash()
	}
	d := &Dir{
		Source: f, Contents: s, saved: s, log: w,
		Cluster: w.cluster, Term: w.last.term, Index: w.last.index, AccessRevision: f.number(bucketAuth, keyAuthRevision), Extras: extras,
	}
	if w.applied > d.Index { // a follower applies committed entries while it stores them
		d.Term, d.Index = max(d.Term, f.number(bucketMeta, keyAppliedTerm)), w.applied
	}
	if committed >= h.oldest {
		index := max(w.commit, w.applied)
		d.Committed = etcddata.Checkpoint{Index: index, Revision: keyvalRevision(committed), Checksum: s.checksumAt(committed), Leases: d.leasesAt(index), Access: d.accessAt(index)}
	}
	w.requests = nil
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

// Data returns d in the form that a conversion takes.
func (d *Dir) Data() *etcddata.Dir { return &etcddata.Dir{Info: d.Info, Reader: d} }

// Rules returns the users and roles as keyval's, and the highest id that they use.
func (d *Dir) Rules(ctx context.Context) (_ access.Records, lastID uint64, _ error) {
	users, err := d.Access(ctx)
	if err != nil {
		return access.Records{}, 0, err
	}
	rules, lastID, err := users.Rules(0)
	if err != nil {
		return access.Records{}, 0, fmt.Errorf("%w: start etcd, and replace or delete it", err)
	}
	return rules.Records(), lastID, nil
}
