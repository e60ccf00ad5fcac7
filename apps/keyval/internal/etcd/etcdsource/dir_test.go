package etcdsource

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// restored returns the files that etcdutl 3.7.4 wrote for the second of three members, from [snapshot]
// and with --bump-revision 1000. The log lacks most of its trailing zeros.
func restored(t *testing.T) (database string, logs []string) {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"db", "wal"} {
		if err := os.WriteFile(filepath.Join(dir, name), unzip(t, "testdata/restored."+name+".gz"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "db"), []string{filepath.Join(dir, "wal")}
}

func TestOpenRestoredDir(t *testing.T) {
	database, logs := restored(t)
	d, err := OpenDir(t.Context(), database, logs)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close() //nolint:errcheck // read-only
	got := fmt.Sprint(d.Self.Name, d.Self.PeerURLs, len(d.Others), d.Term, d.Index, d.Revision(), d.Keys())
	if want := "b[http://127.0.0.1:2] 2 1 3 1011 6"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOpenDirRefuses(t *testing.T) {
	for want, damage := range map[string]func(database, log string) error{
		"is truncated":    func(database, _ string) error { return os.Truncate(database, 5*4096-512) },
		"cannot read":     func(database, _ string) error { return os.Remove(database) },
		"names no member": func(_, log string) error { return os.Truncate(log, 0) },
		"of etcd 3.8": func(database, _ string) error {
			db, err := bbolt.Open(database, 0o600, nil)
			if err != nil {
				return err
			}
			err = db.Update(func(tx *bbolt.Tx) error { return tx.Bucket(bucketMeta).Put(keyStorageVersion, []byte("3.8.0")) })
			return errors.Join(err, db.Close())
		},
	} {
		database, logs := restored(t)
		if err := damage(database, logs[0]); err != nil {
			t.Fatal(err)
		}
		if _, err := OpenDir(t.Context(), database, logs); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error that says %q", err, want)
		}
	}
}

func TestReplayOfAlarmsAndUsers(t *testing.T) {
	put := &pb.PutRequest{Key: []byte("new")}
	nested := only(&pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: only(&pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})}})
	noSpace := func(action pb.AlarmRequest_AlarmAction) *pb.InternalRaftRequest {
		return &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: action, Alarm: pb.AlarmType_NOSPACE}}
	}
	for want, requests := range map[string][]*pb.InternalRaftRequest{
		"1 revisions":     {noSpace(pb.AlarmRequest_ACTIVATE), {Put: put}, noSpace(pb.AlarmRequest_DEACTIVATE), {Put: put}},
		"only etcd knows": {noSpace(pb.AlarmRequest_ACTIVATE), {Txn: nested}},
		"alarm CORRUPT":   {{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT}}},
		"changes users":   {{AuthUserAdd: &pb.AuthUserAddRequest{Name: "new"}}},
		"0 revisions, <nil>": { // etcd refused these
			{AuthUserAdd: &pb.AuthUserAddRequest{Name: "root"}},
			{AuthUserDelete: &pb.AuthUserDeleteRequest{Name: "new"}},
			{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: "root", Role: "new"}},
			{AuthRoleDelete: &pb.AuthRoleDeleteRequest{Role: "new"}},
		},
	} {
		database, _ := restored(t)
		f, err := openDatabase(database)
		if err != nil {
			t.Fatal(err)
		}
		s, err := f.newest(t.Context(), "", nil)
		if err != nil {
			t.Fatal(err)
		}
		var entries []entry
		for _, q := range requests {
			q.Header = &pb.RequestHeader{Username: "root", AuthRevision: f.number(bucketAuth, keyAuthRevision)}
			data, err := proto.Marshal(q)
			if err != nil {
				t.Fatal(err)
			}
			entries = append(entries, entry{data: data})
		}
		before := s.revision
		_, err = s.replay(t.Context(), entries, 0)
		if got := fmt.Sprint(s.revision-before, " revisions, ", errors.Join(err, f.Close())); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
