package fsm

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func TestTransactionRefuses(t *testing.T) {
	key := []byte("key")
	get, put := command.Get(key), command.Do(command.Put(key, make([]byte, 1<<20)))
	many := make([]*pb.Operation, 129)
	reads := []*pb.Operation{put}
	for i := range many {
		many[i] = get
	}
	for range 17 {
		reads = append(reads, get)
	}
	for _, test := range []struct {
		name string
		c    *pb.Command
		want error
	}{
		{"nothing", command.Txn(nil, nil, nil), nil},
		{"a malformed operation on the branch not taken", command.Txn(nil, nil, []*pb.Operation{command.Do(command.Put(nil, nil))}), ErrEmptyKey},
		{"a get of no key", command.Txn(nil, []*pb.Operation{command.Get(nil)}, nil), ErrEmptyKey},
		{"an operation without a step", command.Txn(nil, []*pb.Operation{{}}, nil), ErrUnknownCommand},
		{"a comparison with no key", command.Txn([]*pb.Compare{command.CompareExists(nil, command.Equal, true)}, nil, nil), ErrEmptyKey},
		{"a comparison with no relation", command.Txn([]*pb.Compare{command.CompareExists(key, 0, true)}, nil, nil), ErrUnknownCommand},
		{"too many operations", command.Txn(nil, nil, many), ErrTooMany},
		{"a lease that does not exist, on the branch taken", command.Txn(nil, []*pb.Operation{command.Do(command.PutLeased(key, nil, 9))}, nil), ErrNoLease},
		{"a lease that does not exist, on the other", command.Txn(nil, nil, []*pb.Operation{command.Do(command.PutLeased(key, nil, 9))}), nil},
		{"16 MiB read", command.Txn(nil, reads[:17], nil), ErrAnswerTooLarge},
		{"less read", command.Txn(nil, reads[:16], nil), nil},
	} {
		s := New()
		r := applyOne(s, test.c)
		if !errors.Is(r.Err, test.want) || test.want != nil && s.Summary().Checksum != New().Summary().Checksum {
			t.Errorf("%s gave %v, want %v", test.name, r.Err, test.want)
		}
	}
}

func TestQuota(t *testing.T) {
	s := applied(t, command.Write(command.Put([]byte("a"), make([]byte, 1000)), command.Put([]byte("b"), make([]byte, 1000))))
	lease := applyOne(s, command.GrantLease(1e9)).ID
	applyAll(t, s, command.Configure(&pb.Settings{QuotaBytes: new(s.Size())}))
	put := func(key string, size int) *pb.Mutation { return command.Put([]byte(key), make([]byte, size)) }
	for _, test := range []struct {
		name string
		c    *pb.Command
		want error
	}{
		{"a new key", command.Write(put("c", 0)), ErrFull},
		{"a longer value", command.Write(put("a", 1001)), ErrFull},
		{"a new lease", command.GrantLease(1e9), ErrFull},
		{"a value as long", command.Write(put("a", 1000)), nil},
		{"a key in place of another", command.Write(command.Delete([]byte("a")), put("c", 1000)), nil},
		{"a shorter value", command.Write(put("c", 900)), nil},
		{"what fits now", command.Write(put("d", 20)), nil},
		{"a renewal", command.KeepLease(lease), nil},
		{"the deletion of all", command.Write(command.DeleteRange(nil, nil)), nil},
	} {
		if r := applyOne(s, test.c); !errors.Is(r.Err, test.want) {
			t.Errorf("%s gave %v, want %v", test.name, r.Err, test.want)
		}
	}
}

func TestSettings(t *testing.T) {
	s := applied(t, command.Configure(&pb.Settings{MaxKeyBytes: proto.Uint64(3), MaxValueBytes: proto.Uint64(5)}))
	for _, test := range []struct {
		name string
		c    *pb.Command
		want error
	}{
		{"a key and value at the limit", command.Write(command.Put([]byte("key"), []byte("value"))), nil},
		{"a longer key", command.Write(command.Put([]byte("keys"), nil)), ErrTooLarge},
		{"a longer value", command.Write(command.Put([]byte("key"), []byte("values"))), ErrTooLarge},
		{"the deletion of a longer key", command.Write(command.Delete([]byte("keys"))), nil},
		{"a limit beyond what can be", command.Configure(&pb.Settings{MaxKeyBytes: proto.Uint64(1 << 16)}), ErrSetting},
		{"no history", command.Configure(&pb.Settings{HistoryRevisions: proto.Uint64(0)}), ErrSetting},
		{"nothing", command.Configure(nil), nil},
		{"what older releases do not have", command.Configure(&pb.Settings{MaxRequestsPerSecond: proto.Uint64(1)}), ErrMinVersion},
	} {
		if r := applyOne(s, test.c); !errors.Is(r.Err, test.want) {
			t.Errorf("%s gave %v, want %v", test.name, r.Err, test.want)
		}
	}
}

func bulkTxn(compare []*pb.Compare, success ...*pb.Operation) *pb.Command {
	c := command.Txn(compare, success, nil)
	c.GetTxn().Bulk = true
	return c
}

func TestBulkTxn(t *testing.T) {
	v, key := &versioned{New(), t, newest}, []byte("k0")
	writes := []*pb.Operation{command.Do(command.Delete([]byte("old")))}
	for i := range 5000 {
		writes = append(writes, command.Do(command.Put(fmt.Append(nil, "k", i), nil)))
	}
	absent := []*pb.Compare{command.CompareExists(key, command.Equal, false)}
	if r := v.must(put("old", "1")).try(bulkTxn(absent, writes...)); r.Err != nil || !r.Succeeded || r.Revision != 2 || r.Deleted != 1 || v.keys != 5000 {
		t.Errorf("got %+v and %d keys, want 5000 keys at revision 2", r, v.keys)
	}
	if r := v.try(bulkTxn(absent, writes...)); r.Err != nil || r.Succeeded || r.Revision != 2 {
		t.Errorf("with a false condition: got %+v, want no change", r)
	}
	withFailure, previous, kept := bulkTxn(nil), command.Delete(key), command.Put(key, nil)
	withFailure.GetTxn().Failure, previous.Previous, kept.KeepValue = writes[:1], true, true
	for name, c := range map[string]*pb.Command{
		"a failure branch": withFailure, "too many comparisons": bulkTxn(slices.Repeat(absent, 129)),
		"a read": bulkTxn(absent, command.Get(key)), "a range": bulkTxn(absent, command.Do(command.DeleteRange(nil, nil))),
		"a previous value": bulkTxn(absent, command.Do(previous)), "a kept value": bulkTxn(absent, command.Do(kept)),
		"an empty key": bulkTxn(nil, writes[1], command.Do(command.Put(nil, nil))),
	} {
		if r := v.try(c); r.Err == nil || r.Revision != 2 {
			t.Errorf("%s: got %+v, want a refusal", name, r)
		}
	}
}
