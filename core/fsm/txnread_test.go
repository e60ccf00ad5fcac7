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

// full returns a state with many keys, whose values have the given size.
func full(t *testing.T, keys, size int) *State {
	t.Helper()
	var puts []*pb.Mutation
	for i := range keys {
		puts = append(puts, command.Put(fmt.Appendf(nil, "key/%06d", i), make([]byte, size)))
	}
	return applied(t, command.Write(puts...))
}

func nested(depth int) *pb.Txn {
	t := &pb.Txn{}
	for range depth - 1 {
		t = &pb.Txn{Success: []*pb.Operation{command.Nested(t)}}
	}
	return t
}

// wide returns a transaction with the given number of nested ones, each with some puts.
func wide(transactions, puts int) *pb.Txn {
	t := &pb.Txn{}
	for range transactions {
		t.Success = append(t.Success, command.Nested(&pb.Txn{Success: slices.Repeat([]*pb.Operation{command.Do(command.Put([]byte("a"), nil))}, puts)}))
	}
	return t
}

// A transaction's reads are bounded, because all other requests wait for it and its answer is
// remembered.
func TestTransactionReadsWithinBounds(t *testing.T) {
	s := full(t, 17, 1<<20)
	all := func(q *pb.Scan) []*pb.Operation { return []*pb.Operation{command.Scan(q)} }
	deletion := command.DeleteRange(nil, nil)
	deletion.Previous = true
	first := command.Do(command.DeleteRange(nil, []byte("key/000016")))
	for _, test := range []struct {
		name string
		txn  *pb.Txn
		want error
	}{
		{"all keys with their values", &pb.Txn{Success: all(&pb.Scan{})}, ErrAnswerTooLarge},
		{"most of them", &pb.Txn{Success: all(&pb.Scan{Limit: 15})}, nil},
		{"all without values", &pb.Txn{Success: all(&pb.Scan{KeysOnly: true})}, nil},
		{"their number", &pb.Txn{Success: all(&pb.Scan{CountOnly: true})}, nil},
		{"half of them twice", &pb.Txn{Success: append(all(&pb.Scan{Limit: 9}), all(&pb.Scan{Limit: 9})...)}, ErrAnswerTooLarge},
		{"what is deleted", &pb.Txn{Success: []*pb.Operation{command.Do(deletion)}}, ErrAnswerTooLarge},
		{"one behind those that go before it", &pb.Txn{Success: append([]*pb.Operation{first}, all(&pb.Scan{Limit: 1})...)}, ErrAnswerTooLarge},
		{"all in a transaction within it", &pb.Txn{Success: []*pb.Operation{command.Nested(&pb.Txn{Success: all(&pb.Scan{})})}}, ErrAnswerTooLarge},
		{"a later revision", &pb.Txn{Success: all(&pb.Scan{Revision: 2})}, ErrFutureRevision},
		{"16 levels", nested(16), nil},
		{"17 levels", nested(17), ErrTooMany},
		{"1024 steps of transactions within it", wide(8, 128), nil},
		{"more of them", wide(9, 114), ErrTooMany},
		{"a deletion that keeps a value", &pb.Txn{Success: []*pb.Operation{command.Do(&pb.Mutation{Key: []byte("a"), Action: &pb.Mutation_Delete{Delete: &pb.Delete{}}, KeepValue: true})}}, ErrUnknownCommand},
	} {
		before := s.Summary().Checksum
		r := applyOne(s, command.Txn(nil, test.txn.GetSuccess(), nil))
		if !errors.Is(r.Err, test.want) || test.want != nil && s.Summary().Checksum != before {
			t.Errorf("%s gave %v, want %v", test.name, r.Err, test.want)
		}
	}
}

func TestComparisonsOfRangesAreBounded(t *testing.T) {
	s := full(t, maxCompared, 0)
	all := func() *pb.Compare { return command.ForAll(command.CompareVersion(nil, command.Equal, 1), nil) }
	if r := applyOne(s, command.Txn([]*pb.Compare{all()}, nil, nil)); r.Err != nil || !r.Succeeded {
		t.Errorf("%d keys: %+v", maxCompared, r)
	}
	if r := applyOne(s, command.Txn([]*pb.Compare{all(), all()}, nil, nil)); !errors.Is(r.Err, ErrAnswerTooLarge) {
		t.Errorf("twice as many: %v", r.Err)
	}
}

// A scan of an old revision visits everything that has changed since, while all other requests wait.
func TestScansOfThePastAreBounded(t *testing.T) {
	s := full(t, 1, 0)
	back := func(scans int) *pb.Command {
		return command.Txn(nil, slices.Repeat([]*pb.Operation{command.Scan(&pb.Scan{CountOnly: true, Revision: 1})}, scans), nil)
	}
	for _, test := range []struct {
		behind uint64
		scans  int
		want   error
	}{{100_000, 10, nil}, {100_000, 11, ErrAnswerTooLarge}, {5_000_000, 1, nil}, {5_000_000, 2, ErrAnswerTooLarge}} {
		s.revision = 1 + test.behind
		if r := s.Look(back(test.scans)); !errors.Is(r.Err, test.want) {
			t.Errorf("%d scans of %d revisions ago gave %v, want %v", test.scans, test.behind, r.Err, test.want)
		}
	}
}

// An answer with many keys does not push out the answers of others.
func TestLongAnswersAreForgotten(t *testing.T) {
	s := full(t, 3000, 1)
	scan := func(key string, limit uint64) *pb.Command {
		return command.WithKey(command.Txn(nil, []*pb.Operation{command.Scan(&pb.Scan{Limit: limit})}, nil), []byte(key), 1)
	}
	for _, test := range []struct {
		limit uint64
		want  error
	}{{100, nil}, {3000, ErrAnswerGone}} {
		key := fmt.Sprint(test.limit)
		first := applyOne(s, scan(key, test.limit))
		s = restored(t, s)
		again := applyOne(s, scan(key, test.limit))
		if first.Err != nil || !errors.Is(again.Err, test.want) {
			t.Errorf("%d keys: %v, then %v, want %v", test.limit, first.Err, again.Err, test.want)
		}
		if test.want == nil && fmt.Sprint(again.Steps) != fmt.Sprint(first.Steps) {
			t.Errorf("%d keys were answered with %v, and then with %v", test.limit, first.Steps, again.Steps)
		}
	}
}

// A put can keep the value or lease that earlier steps left in the key.
func TestPutKeepsValueOrLease(t *testing.T) {
	keep := func(key string, lease uint64) *pb.Operation {
		return command.Do(&pb.Mutation{Key: []byte(key), Action: &pb.Mutation_Put{Put: []byte{}}, Lease: lease, KeepValue: true, Previous: true})
	}
	for _, test := range []struct {
		name   string
		before []*pb.Operation
		want   string
		err    error
	}{
		{"the value of before", nil, "old", nil},
		{"that of a put", []*pb.Operation{command.Do(command.Put([]byte("a"), []byte("new")))}, "new", nil},
		{"that of a key that was deleted", []*pb.Operation{command.Do(command.Delete([]byte("a")))}, "", ErrNoKey},
		{"that of a range that was deleted", []*pb.Operation{command.Do(command.DeleteRange(nil, nil))}, "", ErrNoKey},
		{"beside other keys", []*pb.Operation{command.Do(command.Delete([]byte("b"))), command.Do(command.DeleteRange([]byte("b"), nil))}, "old", nil},
	} {
		s := applied(t, command.Write(command.Put([]byte("a"), []byte("old"))))
		lease := applyOne(s, command.GrantLease(1e9)).ID
		c := command.Txn(nil, append(test.before, keep("a", lease)), nil)
		sent := proto.CloneOf(c)
		r := applyOne(s, c)
		kv, _, _ := s.Get([]byte("a"))
		if !errors.Is(r.Err, test.err) || test.err == nil && (kv.Value.String() != test.want || kv.Lease != lease) {
			t.Errorf("%s: %v, and the key is %+v, want %q", test.name, r.Err, kv, test.want)
		}
		if !proto.Equal(c, sent) {
			t.Errorf("%s: the command became %v", test.name, c)
		}
	}
}
