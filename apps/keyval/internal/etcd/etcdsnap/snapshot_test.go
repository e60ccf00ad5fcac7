package etcdsnap

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// save applies commands to an empty state, and opens its snapshot.
func save(t *testing.T, commands ...*pb.Command) (*fsm.State, *bbolt.DB) {
	t.Helper()
	state := fsm.New()
	for i, r := range state.ApplyEntry(fsm.Entry{Index: 1, Term: 1, Version: command.Version, Commands: commands}, nil) {
		if r.Err != nil {
			t.Fatalf("%v: %v", commands[i], r.Err)
		}
	}
	view := state.View()
	defer view.Release()
	s, err := New(t.Context(), view, false)
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if n, err := s.WriteTo(&file); err != nil || n != int64(file.Len()) || uint64(n) != s.Size()+sha256.Size {
		t.Fatalf("wrote %d of %d bytes, for a database of %d: %v", n, file.Len(), s.Size(), err)
	}
	data := file.Next(file.Len() - sha256.Size)
	if sum := sha256.Sum256(data); !bytes.Equal(sum[:], file.Bytes()) {
		t.Error("the snapshot does not end with its SHA-256")
	}
	return state, open(t, data)
}

func put(key string) *pb.Mutation { return command.Put([]byte(key), []byte("v")) }
func del(key string) *pb.Mutation { return command.Delete([]byte(key)) }

func TestKeyRows(t *testing.T) {
	write := command.Write
	for name, c := range map[string]struct {
		commands  []*pb.Command
		rows      []string // revision, key, create revision and version
		compacted uint64
	}{
		"empty": {},
		"by revision": {
			[]*pb.Command{write(put("c"), put("b"), put("a")), write(put("d")), write(put("a"))},
			[]string{`2.0 "b" 2 1`, `2.1 "c" 2 1`, `3.0 "d" 3 1`, `4.0 "a" 2 2`},
			4,
		},
		"the newest revision deletes": {
			[]*pb.Command{write(put("a"), put("b"), put("c")), write(del("c")), write(del("b"))},
			[]string{`2.0 "a" 2 1`, `4.0t "b" 0 0`},
			4,
		},
		"it deletes and writes": {
			[]*pb.Command{write(put("a"), put("b")), write(del("a"), del("b"), put("a"))},
			[]string{`3.0t "a" 0 0`, `3.1t "b" 0 0`, `3.2 "a" 3 1`},
			3,
		},
		"its deletion is compacted": {
			[]*pb.Command{write(put(markPrefix), put("b")), write(del("b")), command.Compact(2)},
			[]string{`2.0 "\x00keyval" 2 1`, `3.0t "\x00keyval\x00" 0 0`},
			3,
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, db := save(t, c.commands...)
			update(t, db, func(tx *bbolt.Tx) error {
				var rows []string
				err := tx.Bucket([]byte("key")).ForEach(func(at, value []byte) error {
					var kv mvccpb.KeyValue
					err := proto.Unmarshal(value, &kv)
					rows = append(rows, fmt.Sprintf("%d.%d%s %q %d %d", binary.BigEndian.Uint64(at), binary.BigEndian.Uint64(at[9:]), at[17:], kv.Key, kv.CreateRevision, kv.Version))
					return err
				})
				if !slices.Equal(rows, c.rows) {
					t.Errorf("got %q, want %q", rows, c.rows)
				}
				for _, key := range []string{"finishedCompactRev", "scheduledCompactRev"} {
					if got := get(tx, "meta", key); (got == nil) != (c.compacted == 0) || got != nil && binary.BigEndian.Uint64(got) != c.compacted {
						t.Errorf("%s is %x, want revision %d", key, got, c.compacted)
					}
				}
				return err
			})
		})
	}
}

// withAccess creates root (1), anna (2), a token (3), a join token, and the leases 5, 6 and 7.
func withAccess() []*pb.Command {
	return []*pb.Command{
		command.Configure(&pb.Settings{MaxKeyBytes: proto.Uint64(99)}), command.SetQuota([]byte("a"), 0, 7),
		command.AddRole(&pb.Role{Name: "ops", Rights: []pb.Right{pb.Right_RIGHT_BACKUP}, Permissions: []*pb.Permission{{Read: true}}}),
		command.AddUser(&pb.User{Name: "root", Password: "argon", EtcdPassword: "bcrypt", Roles: []string{access.Root}}),
		command.AddUser(&pb.User{Name: "anna", Password: "only argon", Roles: []string{"ops"}}),
		command.AddToken(&pb.Token{User: 2, Kind: pb.Token_KIND_PROGRAM, SecretHash: []byte("hash")}),
		command.AddToken(&pb.Token{User: 1, Kind: pb.Token_KIND_JOIN, SecretHash: []byte("hash")}),
		command.Enforce(true),
		command.GrantLease(time.Minute), command.GrantLease(1500 * time.Millisecond), command.As(command.GrantLease(time.Hour), 2),
	}
}

func TestUsersHaveHashesForEtcd(t *testing.T) {
	_, db := save(t, withAccess()...)
	update(t, db, func(tx *bbolt.Tx) error {
		for name, want := range map[string]string{"root": "bcrypt", "anna": "only argon"} {
			var u authpb.User
			if err := proto.Unmarshal(get(tx, "authUsers", name), &u); err != nil || string(u.Password) != want {
				t.Errorf("got %v, %v, want the hash %q", &u, err, want)
			}
		}
		return nil
	})
}

func readExtras(t *testing.T, db *bbolt.DB) (e *etcddata.Extras) {
	t.Helper()
	update(t, db, func(tx *bbolt.Tx) (err error) {
		e, err = ReadExtras(tx)
		return err
	})
	return e
}

func TestExtras(t *testing.T) {
	state, db := save(t, withAccess()...)
	e := readExtras(t, db)
	if len(e.Quotas) != 1 || e.Quotas[0].GetMaxKeys() != 7 {
		t.Errorf("got the quotas %v", e.Quotas)
	}
	if !proto.Equal(e.Settings, &pb.Settings{MaxKeyBytes: proto.Uint64(99)}) || e.LastID != state.LastID() {
		t.Errorf("got the settings %v and the id %d", e.Settings, e.LastID)
	}
	rules, err := access.Load(*e.Access, e.LastID)
	if err != nil || rules.Hash() != state.Access().WithoutJoins().Hash() || len(rules.Tokens()) != 1 {
		t.Errorf("got the rules %v, %v", e.Access, err)
	}
	if want := map[uint64]fsm.Lease{6: {ID: 6, TTL: 1500 * time.Millisecond}, 7: {ID: 7, TTL: time.Hour, Owner: 2}}; !maps.Equal(e.Leases, want) {
		t.Errorf("got the leases %v, want %v", e.Leases, want)
	}

	// An etcd changes a user, and revokes a lease.
	update(t, db, func(tx *bbolt.Tx) error {
		return errors.Join(
			tx.Bucket([]byte(bucketAuth)).Put([]byte(keyAuthRevision), authRevision(state.Access().Changes()+1)),
			tx.Bucket([]byte(bucketLeases)).Delete(bigEndian(6)),
		)
	})
	if e = readExtras(t, db); e.Access != nil || !maps.Equal(e.Leases, map[uint64]fsm.Lease{7: {ID: 7, TTL: time.Hour}}) {
		t.Errorf("outdated extras were read: %+v", e)
	}

	update(t, db, func(tx *bbolt.Tx) error {
		err := tx.Bucket([]byte(bucketKeyval)).Put([]byte(keyHeader), []byte("\xf8\x7f\x01")) // field 2047
		if _, refused := ReadExtras(tx); refused == nil {
			t.Error("the extras of a newer release were read")
		}
		return errors.Join(err, tx.DeleteBucket([]byte(bucketKeyval)))
	})
	if e = readExtras(t, db); e != nil {
		t.Errorf("without the bucket: got %+v", e)
	}
}
