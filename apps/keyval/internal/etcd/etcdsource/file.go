package etcdsource

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/fsm"
)

// The buckets and keys of etcd's database. A snapshot is a copy of that database.
var (
	bucketKeys   = []byte("key")
	bucketMeta   = []byte("meta")
	bucketLeases = []byte("lease")
	bucketAuth   = []byte("auth")
	bucketUsers  = []byte("authUsers")
	bucketRoles  = []byte("authRoles")

	// The last finished and the last scheduled compaction.
	keysCompacted = [][]byte{[]byte("finishedCompactRev"), []byte("scheduledCompactRev")}
	keyEnforced   = []byte("authEnabled")
)

// ErrFile means that a file is not an etcd snapshot, or is damaged.
var ErrFile = errors.New("not a complete etcd snapshot")

// file is a snapshot.
type file struct {
	db *bbolt.DB
	tx *bbolt.Tx
}

// Open opens a file written by etcdctl snapshot save and verifies its checksum. It calls
// progress with the number of bytes verified so far.
func Open(name string, progress func(bytes uint64)) (Source, error) {
	if err := verify(name, progress); err != nil {
		return nil, err
	}
	f, err := openDatabase(name)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// lockTimeout is how long an etcd that is exiting may still hold its database.
const lockTimeout = 3 * time.Second

func openDatabase(name string) (*file, error) {
	db, err := bbolt.Open(name, 0o400, &bbolt.Options{ReadOnly: true, Timeout: lockTimeout})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFile, err)
	}
	tx, err := db.Begin(false)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	f := &file{db, tx}
	for _, b := range [][]byte{bucketKeys, bucketMeta} {
		if tx.Bucket(b) == nil {
			return nil, errors.Join(fmt.Errorf("%w: it has no keys", ErrFile), f.Close())
		}
	}
	return f, nil
}

func (f *file) Close() error { return errors.Join(f.tx.Rollback(), f.db.Close()) }

// verify checks the hash that etcdctl appends to the database.
func verify(name string, progress func(bytes uint64)) (err error) {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	size := info.Size() - sha256.Size
	// The database has whole pages.
	if !info.Mode().IsRegular() || size <= 0 || size%512 != 0 {
		return fmt.Errorf("%w: there is no checksum at its end, so it is truncated or comes from etcd's data directory, where the newest keys may be missing: use a file written by etcdctl snapshot save", ErrFile)
	}
	hash, want := sha256.New(), make([]byte, sha256.Size)
	if _, err := io.Copy(hash, &progressReader{io.LimitReader(f, size), 0, progress}); err != nil {
		return err
	}
	if _, err := io.ReadFull(f, want); err != nil {
		return err
	}
	if !bytes.Equal(hash.Sum(nil), want) {
		return fmt.Errorf("%w: it is damaged: the checksum does not match", ErrFile)
	}
	return nil
}

// progressReader reports how many bytes have been read.
type progressReader struct {
	io.Reader
	read   uint64
	report func(uint64)
}

func (r *progressReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.read += uint64(n)
	r.report(r.read)
	return n, err
}

// Access implements [Source].
func (f *file) Access(context.Context) (a Access, err error) {
	if b := f.tx.Bucket(bucketAuth); b != nil {
		a.Enforced = bytes.Equal(b.Get(keyEnforced), []byte{1})
	}
	if b := f.tx.Bucket(bucketRoles); b != nil {
		err = b.ForEach(func(_, message []byte) error {
			var r authpb.Role
			if err := proto.Unmarshal(message, &r); err != nil {
				return err
			}
			a.add(string(r.GetName()), r.GetKeyPermission())
			return nil
		})
	}
	if b := f.tx.Bucket(bucketUsers); b != nil && err == nil {
		err = b.ForEach(func(_, message []byte) error {
			var u authpb.User
			if err := proto.Unmarshal(message, &u); err != nil {
				return err
			}
			if u.GetOptions().GetNoPassword() {
				u.Password = nil // etcd 3.4 stores one, and never accepts it
			}
			a.Users = append(a.Users, User{
				Name: string(u.GetName()), Roles: u.GetRoles(), Hash: string(u.GetPassword()), NoPassword: u.GetOptions().GetNoPassword(),
			})
			return nil
		})
	}
	return a, err
}

// Newest implements [Source]. It returns the newest revision of each key.
func (f *file) Newest(ctx context.Context, prefix string) (Contents, error) {
	s, err := f.newest(ctx, prefix, nil)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// newest reads the keys, and records in h what etcd has not compacted. h may be nil.
func (f *file) newest(ctx context.Context, prefix string, h *history) (*saved, error) {
	s := &saved{file: f, all: prefix == "", leases: map[int64]int64{}, revision: 1, history: h}
	for _, name := range keysCompacted {
		if at := f.tx.Bucket(bucketMeta).Get(name); at != nil {
			main, _, err := parseRevision(at)
			if err != nil {
				return nil, err
			}
			s.revision, s.compacted = max(s.revision, main), max(s.compacted, main)
		}
	}
	h.forget(s.revision)
	newest := map[string]row{}
	n := 0
	var kv mvccpb.KeyValue
	err := f.tx.Bucket(bucketKeys).ForEach(func(at, value []byte) error {
		if n++; n%1000 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		main, deleted, err := parseRevision(at)
		if err != nil {
			return err
		}
		s.revision = max(s.revision, main)
		if len(value) == 0 { // the mark of etcdutl snapshot restore --bump-revision
			h.forget(main)
			return nil
		}
		if err := row(value).decode(&kv); err != nil || !strings.HasPrefix(string(kv.GetKey()), prefix) {
			return err
		}
		if h != nil {
			h.add(event{main, newest[string(kv.GetKey())], value})
			h.trim()
		}
		if deleted {
			delete(newest, string(kv.GetKey()))
		} else {
			newest[string(kv.GetKey())] = value // valid for the life of the transaction
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for key, r := range newest {
		s.keys = append(s.keys, location{key: key, row: r})
	}
	slices.SortFunc(s.keys, byKey)
	return s, s.readLeases()
}

// parseRevision parses a revision in the database's format: two numbers separated by _,
// followed by t for a deletion. All keys of a transaction share the first number.
func parseRevision(b []byte) (main int64, deleted bool, err error) {
	const size = 8 + 1 + 8
	deleted = len(b) == size+1 && b[size] == 't'
	if len(b) != size && !deleted || b[8] != '_' || b[0] >= 0x80 {
		return 0, false, fmt.Errorf("%w: %x is not a revision", ErrFile, b)
	}
	return int64(binary.BigEndian.Uint64(b)), deleted, nil
}

// location is a key with its newest version.
type location struct {
	key string
	row row

	// Set only while a log is replayed.
	lease   int64
	deleted bool
}

func byKey(a, b location) int { return strings.Compare(a.key, b.key) }

// saved are the contents of a snapshot.
type saved struct {
	*file
	all       bool
	revision  int64
	compacted int64
	keys      []location
	leases    map[int64]int64 // seconds
	used      map[int64]int64 // the subset that keys are attached to

	// Set only for a data directory.
	history  *history
	checksum uint64 // of keys
}

func (s *saved) Revision() uint64 { return keyvalRevision(s.revision) }

func (s *saved) Keys() uint64 { return uint64(len(s.keys)) }

// All implements [Contents].
func (s *saved) All(ctx context.Context) iter.Seq2[fsm.KeyValue, error] {
	return func(yield func(fsm.KeyValue, error) bool) {
		s.used = map[int64]int64{}
		for i := range s.keys {
			kv := new(mvccpb.KeyValue)
			if err := cmp.Or(proto.Unmarshal(s.keys[i].row, kv), ctx.Err()); err != nil { // the caller may keep the copy
				yield(fsm.KeyValue{}, err)
				return
			}
			if seconds := s.leases[kv.GetLease()]; seconds > 0 {
				s.used[kv.GetLease()] = seconds
			} else {
				kv.Lease = 0 // etcd has lost the lease and would keep the key forever
			}
			if !yield(keyValue(kv), nil) {
				return
			}
		}
	}
}

// Leases implements [Contents].
func (s *saved) Leases(context.Context) ([]fsm.Lease, error) {
	if s.all {
		return leasesOf(s.leases), nil
	}
	return leasesOf(s.used), nil
}

func (s *saved) readLeases() error {
	b := s.tx.Bucket(bucketLeases)
	if b == nil {
		return nil
	}
	return b.ForEach(func(_, message []byte) error {
		var l leasepb.Lease
		if err := proto.Unmarshal(message, &l); err != nil {
			return fmt.Errorf("%w: %w", ErrFile, err)
		}
		s.leases[l.GetID()] = l.GetTTL()
		return nil
	})
}
