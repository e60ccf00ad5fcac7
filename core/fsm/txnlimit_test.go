package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"unsafe"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// applyIn applies commands in one entry of a version.
func applyIn(s *State, version uint32, commands ...*pb.Command) []Result {
	index, term := s.Index()
	return s.ApplyEntry(Entry{Index: index + 1, Term: term, Version: version, Commands: commands}, nil)
}

func large(steps ...*pb.Operation) *pb.Command {
	c := command.Txn(nil, steps, nil)
	c.GetTxn().LargeAnswer = true
	return c
}

// A scan that names a compaction refuses its whole transaction once that is done, since version 5.
func TestScanRefusedAfterCompaction(t *testing.T) {
	scan := func(revision uint64, after *pb.Command) []*pb.Operation {
		return []*pb.Operation{command.Do(command.Put([]byte("b"), nil)), command.Scan(&pb.Scan{Revision: revision, RefusedAfter: after.GetCompact()})}
	}
	old := scan(2, command.Compact(2))
	for _, test := range []struct {
		name             string
		done             *pb.Command
		success, failure []*pb.Operation
		refused          bool
	}{
		{"after it", command.Compact(2), old, nil, true},
		{"before it", command.Compact(1), old, nil, false},
		{"within another", command.Compact(2), []*pb.Operation{command.Nested(&pb.Txn{Success: old})}, nil, true},
		{"in the other branch", command.Compact(2), nil, old, false},
		{"the newest revision", command.Compact(3), scan(3, command.Compact(3)), nil, false},
		{"after a lossless one", command.CompactLossless(3), scan(0, command.CompactLossless(3)), nil, true},
		{"before a lossless one", command.CompactLossless(2), scan(0, command.CompactLossless(3)), nil, false},
		{"far after a lossless one", command.Compact(1), scan(0, command.CompactLossless(3)), nil, true},
	} {
		for _, version := range []uint32{version4, version5} {
			s := New()
			applyIn(s, version, put("a", "1"), put("a", "2"), put("a", "3"), test.done)
			s = restored(t, s)
			r, want := applyIn(s, version, command.Txn(nil, test.success, test.failure))[0], test.refused && version == version5
			if refused := errors.As(r.Err, new(*CompactedError)); refused != want || refused && s.Revision() != 3 || !refused && r.Err != nil {
				t.Errorf("%s, version %d: got %v at revision %d, want it refused: %v", test.name, version, r.Err, s.Revision(), want)
			}
		}
	}
}

// Since version 5, only what a transaction returns counts, and it can ask for more.
func TestLargeTransactions(t *testing.T) {
	deletion := command.DeleteRange(nil, nil)
	deletion.Previous = true
	selecting := func(by *pb.Selection) *pb.Command {
		return command.Txn(nil, []*pb.Operation{command.Scan(&pb.Scan{Selection: by})}, nil)
	}
	all := command.Scan(&pb.Scan{})
	before, since := full(t, 17, 1<<20), full(t, 17, 1<<20)
	for _, test := range []struct {
		name string
		c    *pb.Command
		want error // since version 5
	}{
		{"all keys", large(all), nil},
		{"the same without asking", command.Txn(nil, []*pb.Operation{all}, nil), ErrAnswerTooLarge},
		{"more than 128 MiB", large(slices.Repeat([]*pb.Operation{all}, 8)...), ErrAnswerTooLarge},
		{"the last key", selecting(&pb.Selection{Limit: 1, Descending: true}), nil},
		{"newer keys", selecting(&pb.Selection{ModFrom: 2}), nil},
		{"values to sort by", selecting(&pb.Selection{ValuesDropped: true}), nil},
		{"one behind those that go before it", command.Txn(nil, []*pb.Operation{
			command.Do(command.DeleteRange(nil, []byte("key/000016"))), command.Scan(&pb.Scan{Limit: 1}),
		}, nil), nil},
	} {
		if r := applyIn(before, version4, test.c)[0]; !errors.Is(r.Err, ErrAnswerTooLarge) {
			t.Errorf("%s, version 4: got %v, want %v", test.name, r.Err, ErrAnswerTooLarge)
		}
		if r := applyIn(since, version5, test.c)[0]; !errors.Is(r.Err, test.want) {
			t.Errorf("%s, version 5: got %v, want %v", test.name, r.Err, test.want)
		}
	}
	kv, _, _ := before.Get([]byte("key/000000"))
	r := applyIn(before, version5, large(command.Do(deletion)))[0]
	if r.Err != nil || len(r.Steps[0].Previous) != 17 || unsafe.StringData(r.Steps[0].Previous[0].Value.data) != unsafe.StringData(kv.Value.data) {
		t.Errorf("a deletion gave %v and %d keys, want 17 that share the state's values", r.Err, r.Deleted)
	}
}

// The results of an entry are all in memory at once.
func TestLargeAnswersOfOneEntry(t *testing.T) {
	s := full(t, 17, 1<<20)
	c := large(command.Scan(&pb.Scan{}))
	if r := applyIn(s, version5, c, c); r[1].Err != nil || s.resultKeys != 34 {
		t.Errorf("two in an entry: got %v and %d keys, want 34", r[1].Err, s.resultKeys)
	}
	if err := s.transact(c.GetTxn(), maxResultKeys+1, &Result{}); !errors.Is(err, ErrAnswerTooLarge) {
		t.Errorf("behind millions of keys: got %v, want %v", err, ErrAnswerTooLarge)
	}
	if applyIn(s, version5, c); s.resultKeys != 17 {
		t.Errorf("the next entry holds %d keys, want 17", s.resultKeys)
	}
}

func TestVisitsAreBounded(t *testing.T) {
	s := full(t, minVisits/100, 0)
	compare := command.ForAll(command.CompareVersion(nil, command.Equal, 0), nil)
	filter := command.Scan(&pb.Scan{Selection: &pb.Selection{ModFrom: 9}})
	for _, test := range []struct {
		name string
		c    *pb.Command
		want error
	}{
		{"100 comparisons", command.Txn(slices.Repeat([]*pb.Compare{compare}, 100), nil, nil), nil},
		{"101 comparisons", command.Txn(slices.Repeat([]*pb.Compare{compare}, 101), nil, nil), ErrAnswerTooLarge},
		{"101 filters", command.Txn(nil, slices.Repeat([]*pb.Operation{filter}, 101), nil), ErrAnswerTooLarge},
	} {
		if r := applyIn(s, version5, test.c)[0]; !errors.Is(r.Err, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, r.Err, test.want)
		}
	}
	if s.keys = 3 * minVisits; s.visitLimit() != 3*minVisits {
		t.Errorf("of %d keys, a transaction can look at %d, want all", s.keys, s.visitLimit())
	}
}

// A selection returns what filtering, sorting and cutting the whole range does, and no more than was measured.
func TestSelection(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	key := func() []byte { return fmt.Appendf(nil, "%02d", random.IntN(60)) }
	mutation := func() *pb.Mutation {
		if from := key(); random.IntN(10) == 0 {
			return command.DeleteRange(from, []byte{from[0], '9'})
		}
		return command.Put(key(), bytes.Repeat([]byte{'a'}, 100*random.IntN(4)))
	}
	s := New()
	for range 1000 {
		bound := func() uint64 { return uint64(random.IntN(2)) * random.Uint64N(s.revision+2) }
		by := &pb.Selection{
			ModFrom: bound(), CreateBelow: bound(), Limit: random.Uint64N(8), Order: pb.Selection_Order(random.IntN(5)), Descending: random.IntN(2) == 0,
		}
		n := txnNeeds{mutations: []*pb.Mutation{mutation(), mutation(), mutation()}, limit: answerLimit{bytes: maxAnswer}}
		applyIn(s, version5)
		if err := s.checkScan(&pb.Scan{Selection: by}, &n); err != nil {
			t.Fatal(err)
		}
		r := applyIn(s, version5, large(command.Do(n.mutations[0]), command.Do(n.mutations[1]), command.Do(n.mutations[2]),
			command.Scan(&pb.Scan{}), command.Scan(&pb.Scan{Selection: by})))[0]
		got, want := r.Steps[4].Items, selectionOf(r.Steps[3].Items, by)
		if len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
			t.Fatalf("%v: got %v, want %v", by, got, want)
		}
		for _, kv := range got {
			if n.read -= keyBytes + len(kv.Key) + kv.Value.Len(); n.read < 0 {
				t.Fatalf("%v behind %v returns more than was measured", by, n.mutations)
			}
		}
	}
}

func selectionOf(all []KeyValue, by *pb.Selection) []KeyValue {
	all = slices.DeleteFunc(all, func(kv KeyValue) bool {
		return kv.ModRevision < by.GetModFrom() || by.GetCreateBelow() != 0 && kv.CreateRevision >= by.GetCreateBelow()
	})
	if by.GetLimit() == 0 {
		return all
	}
	slices.SortStableFunc(all, func(a, b KeyValue) int {
		if by.GetDescending() {
			a, b = b, a
		}
		return []int{
			cmp.Compare(a.Key, b.Key), cmp.Compare(a.Version, b.Version), cmp.Compare(a.CreateRevision, b.CreateRevision),
			cmp.Compare(a.ModRevision, b.ModRevision), bytes.Compare(a.Value.Bytes(), b.Value.Bytes()),
		}[by.GetOrder()]
	})
	return all[:min(len(all), int(by.GetLimit()))]
}

func TestExaminedValuesAreBounded(t *testing.T) {
	const size, keys = 1<<20 - 64, 4 // maxExamined is 32 times these values, and a little more
	first, value := []byte("key/000000"), make([]byte, size)
	compare := func(n int, r pb.Compare_Relation, operand []byte) []*pb.Compare {
		return slices.Repeat([]*pb.Compare{command.ForAll(command.CompareValue(nil, r, operand), nil)}, n)
	}
	greater := bytes.Repeat([]byte{1}, size) // it is counted in full, but the test need not wait for that
	sorts := func(n int, order pb.Selection_Order, limit uint64) []*pb.Operation {
		return slices.Repeat([]*pb.Operation{command.Scan(&pb.Scan{KeysOnly: true, Selection: &pb.Selection{Order: order, Limit: limit}})}, n)
	}
	keep := func(n int, value bool) []*pb.Operation {
		m := command.Put(first, nil)
		m.KeepValue, m.KeepLease = value, !value
		return slices.Repeat([]*pb.Operation{command.Do(m)}, n)
	}
	const byValue = pb.Selection_ORDER_VALUE
	almostAll := compare(31, command.Less, greater)
	const rest = maxExamined - 32*keys*(size-freeBytes)
	plus := func(bytes int) []*pb.Compare {
		return append(compare(32, command.Less, greater), command.CompareValue(first, command.Less, greater[:freeBytes+bytes]))
	}
	rewrite := func(then []*pb.Operation) []*pb.Operation {
		return append([]*pb.Operation{command.Do(command.DeleteRange(nil, nil)), command.Do(command.Put(first, value))}, then...)
	}
	for name, c := range map[string]struct {
		c       *pb.Command
		refused bool
	}{
		"comparisons at the limit": {command.Txn(plus(rest), nil, nil), false},
		"one byte more":            {command.Txn(plus(rest+1), nil, nil), true},
		"an equal value":           {command.Txn(append(compare(32, command.Less, greater), command.CompareValue(first, command.Equal, value)), nil, nil), true},
		"nested comparisons":       {command.Txn(almostAll, []*pb.Operation{command.Nested(&pb.Txn{Compare: almostAll})}, nil), true},
		"in bulk":                  {bulkTxn(compare(33, command.Less, greater)), true},
		"a short operand":          {command.Txn(compare(128, command.Greater, value[:100]), nil, nil), false},
		"another length":           {command.Txn(compare(128, command.NotEqual, value[1:]), nil, nil), false},
		"behind a false one":       {command.Txn(compare(128, command.Greater, greater), nil, nil), false},
		"a sort":                   {command.Txn(nil, sorts(1, byValue, 1000), nil), false},
		"sorts":                    {command.Txn(nil, sorts(22, byValue, keys), nil), true},
		"a sort and comparisons":   {command.Txn(almostAll, sorts(1, byValue, 1), nil), true},
		"sorts of its own writes":  {command.Txn(almostAll, rewrite(sorts(3, byValue, 1)), nil), true},
		"sorts by version":         {command.Txn(nil, sorts(128, pb.Selection_ORDER_VERSION, 1), nil), false},
		"two kept values":          {command.Txn(almostAll, keep(2, true), nil), false},
		"three kept values":        {command.Txn(almostAll, keep(3, true), nil), true},
		"kept leases":              {command.Txn(almostAll, keep(128, false), nil), false},
	} {
		s := full(t, keys, size)
		err := applyIn(s, newest, c.c)[0].Err
		if refused := errors.Is(err, errExamined); refused != c.refused || !refused && err != nil || refused && s.Revision() != 1 {
			t.Errorf("%s: got %v at revision %d, want it refused: %t", name, err, s.Revision(), c.refused)
		}
	}
}

func pastScans(n int, from, to string) *pb.Command {
	scan := command.Scan(&pb.Scan{From: []byte(from), To: []byte(to), Revision: 1, Limit: 1})
	return command.Txn(nil, slices.Repeat([]*pb.Operation{scan}, n), nil)
}

// Replicas agree whether or not they have deleted in bulk.
func TestScansOfPastRangesAreBounded(t *testing.T) {
	const keys = maxHistoryPasses * minVisits / 100 / 2 // each has two changes
	for _, bulkFrom := range []int{1, keys + 1} {
		s := full(t, keys, 0)
		s.bulkFrom = bulkFrom
		applyIn(s, newest, command.Write(command.DeleteRange(nil, nil)))
		r := applyIn(s, newest, pastScans(100, "a", "b"), pastScans(101, "a", "b"), pastScans(101, "a", "a\x00"))
		if r[0].Err != nil || !errors.Is(r[1].Err, ErrAnswerTooLarge) || r[2].Err != nil {
			t.Errorf("got %v for 100 ranges, %v for 101, and %v for single keys; want only the second refused", r[0].Err, r[1].Err, r[2].Err)
		}
	}
}

// A sort counts what its comparisons read, and not the size of the values.
func TestSortCountsThePrefixesThatDecide(t *testing.T) {
	const keys, size = 1000, 20_000
	for common, refused := range map[int]bool{0: false, 1000: false, size - 8: true} {
		s, random := New(), rand.New(rand.NewPCG(1, 2))
		for i := range keys {
			value := make([]byte, size)
			binary.BigEndian.PutUint64(value[common:], random.Uint64())
			applyIn(s, newest, command.Write(command.Put(fmt.Append(nil, i), value)))
		}
		sort := command.Scan(&pb.Scan{KeysOnly: true, Selection: &pb.Selection{Order: pb.Selection_ORDER_VALUE, Limit: keys}})
		if err := applyIn(s, newest, command.Txn(nil, []*pb.Operation{sort}, nil))[0].Err; errors.Is(err, errExamined) != refused || !refused && err != nil {
			t.Errorf("%d bytes in common: got %v, want it refused: %t", common, err, refused)
		}
	}
}

// Replicas must agree on the count, and so must releases that write the same format.
func TestSortCountIsUnchanged(t *testing.T) {
	defer func(was bool) { packAll = was }(packAll)
	for _, packAll = range []bool{false, true} {
		s := New()
		for i := range 100 {
			applyIn(s, newest, command.Write(command.Put(fmt.Append(nil, i), append(make([]byte, i*37%100*4), byte(i)))))
		}
		n := txnNeeds{limit: answerLimit{bytes: maxAnswer}}
		err := s.measureScan(&pb.Scan{Selection: &pb.Selection{Order: pb.Selection_ORDER_VALUE, Limit: 10}}, &n)
		if want := int64(120_682); err != nil || n.examined != want {
			t.Errorf("packed: %t: the sort counts %d bytes, %v, want %d", packAll, n.examined, err, want)
		}
	}
}
