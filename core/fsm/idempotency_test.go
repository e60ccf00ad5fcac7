package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// applyOne applies a command in an entry of its own.
func applyOne(s *State, c *pb.Command) Result {
	index, term := s.Index()
	return s.Apply(index+1, term, []*pb.Command{c})[0]
}

// increment is a transaction that must not be applied twice.
func increment(from string) *pb.Command {
	key := []byte("counter")
	return command.Txn(
		[]*pb.Compare{command.CompareValue(key, command.Equal, []byte(from))},
		[]*pb.Operation{command.Do(command.Put(key, []byte(from+"I"))), command.Get(key)},
		[]*pb.Operation{command.Get(key)})
}

func TestRepeatedRequestsAreAppliedOnce(t *testing.T) {
	s := applied(t, command.Write(command.Put([]byte("counter"), []byte("I"))))
	session := applyOne(s, command.OpenSession()).ID
	for name, c := range map[string]func() *pb.Command{
		"by key":     func() *pb.Command { return command.WithKey(increment("I"), []byte("request"), 7) },
		"in session": func() *pb.Command { return command.InSession(increment("I"), session, 1, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			applyAll(t, s, command.Write(command.Put([]byte("counter"), []byte("I"))))
			first := applyOne(s, c())
			if first.Err != nil || !first.Succeeded || first.Repeated || first.Steps[1].KeyValue.Value.String() != "II" {
				t.Fatalf("the first time it gave %+v", first)
			}
			applyAll(t, s, command.Write(command.Put([]byte("counter"), []byte("I"))))
			s = restored(t, s)
			again := applyOne(s, c())
			if !again.Repeated {
				t.Errorf("the second time it gave %+v, which is not said to be repeated", again)
			}
			if again.Repeated = false; sameResult(again, first) != nil {
				t.Errorf("the second time it gave %+v, want %+v", again, first)
			}
			if kv, _, _ := s.Get([]byte("counter")); kv.Value.String() != "I" {
				t.Errorf("the counter is %q: the request was applied again", kv.Value)
			}
			other := c()
			other.Fingerprint = 8
			if r := applyOne(s, other); !errors.Is(r.Err, ErrReused) {
				t.Errorf("another request with the same identity gave %+v", r)
			}
		})
	}
}

// A refused request changed nothing, so it is tried again.
func TestRefusalsAreNotRemembered(t *testing.T) {
	s := New()
	c := command.WithKey(command.Write(command.PutLeased([]byte("key"), nil, 1)), []byte("request"), 0)
	if r := applyOne(s, c); !errors.Is(r.Err, ErrNoLease) {
		t.Fatalf("without the lease it gave %+v", r)
	}
	applyAll(t, s, command.GrantLease(1e9))
	if r := applyOne(s, c); r.Err != nil || r.Repeated {
		t.Errorf("with the lease it gave %+v", r)
	}
}

func TestSessionRefuses(t *testing.T) {
	s := New()
	id := applyOne(s, command.OpenSession()).ID
	put := func(request, acknowledged uint64) *pb.Command {
		return command.InSession(command.Write(command.Put([]byte("key"), nil)), id, request, acknowledged)
	}
	for request := range uint64(maxUnacknowledged) {
		applyAll(t, s, put(request+1, 0))
	}
	before := s.Revision()
	for _, test := range []struct {
		name string
		c    *pb.Command
		want error
	}{
		{"more than it remembers", put(maxUnacknowledged+1, 0), ErrUnacknowledged},
		{"no number", put(0, 0), ErrAcknowledged},
		{"an acknowledged request", put(5, 5), ErrAcknowledged},
		{"a session of nobody", command.InSession(command.Noop(), id+1, 1, 0), ErrNoSession},
		{"the end of a session of nobody", command.CloseSession(id + 1), ErrNoSession},
	} {
		if r := applyOne(s, test.c); !errors.Is(r.Err, test.want) || r.Revision != before {
			t.Errorf("%s gave %+v, want %v", test.name, r, test.want)
		}
	}
	applyAll(t, s, put(maxUnacknowledged+1, 5), command.CloseSession(id))
	if r := applyOne(s, put(maxUnacknowledged+1, 5)); !errors.Is(r.Err, ErrNoSession) || s.Revision() != before+1 {
		t.Errorf("after the session ended, its last request gave %+v", r)
	}
	if s.dedup.sessionBytes != 0 {
		t.Errorf("%d bytes of answers are left of a closed session", s.dedup.sessionBytes)
	}
}

// A client that acknowledges nothing loses its own session, and no other's.
func TestLargestSessionMakesRoom(t *testing.T) {
	s := applied(t, command.Configure(&pb.Settings{IdempotencyBytes: proto.Uint64(5000)}), command.Write(command.Put([]byte("key"), make([]byte, 1000))))
	idle, greedy := applyOne(s, command.OpenSession()).ID, applyOne(s, command.OpenSession()).ID
	applyAll(t, s, command.InSession(command.Noop(), idle, 1, 0))
	read := func(request uint64) Result {
		return applyOne(s, command.InSession(command.Txn(nil, []*pb.Operation{command.Get([]byte("key"))}, nil), greedy, request, 0))
	}
	request := uint64(1)
	for ; read(request).Err == nil; request++ {
		if request > 10 {
			t.Fatal("answers of 5,000 bytes are not too many")
		}
	}
	if r := read(request); !errors.Is(r.Err, ErrNoSession) {
		t.Errorf("request %d gave %+v", request, r)
	}
	if r := applyOne(s, command.InSession(command.Noop(), idle, 1, 0)); !r.Repeated {
		t.Errorf("the other session gave %+v", r)
	}
	if r := applyOne(s, command.WithKey(command.Noop(), make([]byte, maxIdempotencyKey+1), 0)); !errors.Is(r.Err, ErrTooLarge) {
		t.Errorf("an idempotency key that is too long gave %+v", r)
	}
}

// The hand-written encoding of results matches the schema's.
func TestResultEncodingMatchesSchema(t *testing.T) {
	want := Result{Revision: 300, Deleted: 2, ID: 5, Succeeded: true, Steps: []StepResult{
		{Deleted: 2}, {}, {Found: true, KeyValue: KeyValue{Key: "k", Value: ValueOf([]byte("v")), CreateRevision: 1, ModRevision: 2, Version: 3, Lease: 4}},
	}}
	encoded := encodeResult(&want, true)
	var m snapshotpb.Result
	if err := proto.Unmarshal([]byte(encoded), &m); err != nil {
		t.Fatal(err)
	}
	if generated, err := (proto.MarshalOptions{Deterministic: true}).Marshal(&m); err != nil || !bytes.Equal(generated, []byte(encoded)) {
		t.Errorf("the result is\n%x, want\n%x, %v", encoded, generated, err)
	}
	if got, err := New().decodeResult(encoded); err != nil || sameResult(got, want) != nil {
		t.Errorf("decoded %+v, %v, want %+v", got, err, want)
	}
}

// applyNewest applies a command in an entry of the newest version.
func applyNewest(s *State, c *pb.Command) Result {
	index, term := s.Index()
	return s.ApplyEntry(Entry{Index: index + 1, Term: term, Version: command.Version, Commands: []*pb.Command{c}}, nil)[0]
}

func putOnce(key string) *pb.Command {
	return command.WithKey(command.Write(command.Put([]byte("key"), []byte(key))), []byte(key), 0)
}

// A request that may have been applied and forgotten is not applied again. One that certainly was not
// is applied, however many other clients write.
func TestForgottenRequestsAreRefused(t *testing.T) {
	s := applied(t, command.Configure(&pb.Settings{IdempotencyRequests: proto.Uint64(3)}))
	if r := applyNewest(s, command.SentAfter(putOnce("first"), 0)); r.Err != nil || r.Answered != 1 {
		t.Fatalf("the first request gave %+v", r)
	}
	for i := range 3 {
		applyNewest(s, putOnce(fmt.Sprint("other", i)))
	}
	s = restored(t, s)
	before := s.Revision()
	for range 2 {
		if r := applyNewest(s, command.SentAfter(putOnce("first"), 0)); !errors.Is(r.Err, ErrForgotten) || r.Answered != 4 || s.Revision() != before {
			t.Errorf("once forgotten, the first request gave %+v, want %v", r, ErrForgotten)
		}
	}
	if r := applyNewest(s, command.SentAfter(putOnce("other0"), 0)); !r.Repeated {
		t.Errorf("one that is remembered gave %+v", r)
	}
	if r := applyNewest(s, command.SentAfter(putOnce("new"), 1)); r.Err != nil || r.Repeated || r.Answered != 5 {
		t.Errorf("one that was sent after the newest that is forgotten gave %+v", r)
	}
}

// An upgraded cluster does not know what it forgot before the upgrade.
func TestForgottenBeforeTheUpgrade(t *testing.T) {
	s := New()
	if r := applyNewest(s, command.SentAfter(putOnce("new cluster"), 0)); r.Err != nil {
		t.Errorf("in a new cluster a request gave %+v", r)
	}
	s = applied(t, command.Configure(&pb.Settings{IdempotencyRequests: proto.Uint64(1)}), putOnce("first"), putOnce("second"))
	r := applyNewest(s, command.SentAfter(putOnce("first"), 0))
	if !errors.Is(r.Err, ErrForgotten) {
		t.Errorf("a request from before the upgrade gave %+v", r)
	}
	if r = applyNewest(s, command.SentAfter(putOnce("third"), r.Answered)); r.Err != nil {
		t.Errorf("a request from after it gave %+v", r)
	}
}

// Answers with large values do not evict others. They replay identically as long as the history has
// what they read.
func TestLargeAnswersAreRememberedWithoutTheirValues(t *testing.T) {
	large := bytes.Repeat([]byte("x"), 1<<20)
	s := applied(t, command.Write(command.Put([]byte("large"), large), command.Put([]byte("small"), []byte("s"))))
	session := applyNewest(s, command.OpenSession()).ID
	first := applyNewest(s, putOnce("first"))
	read := func(i int) *pb.Command {
		return command.Txn([]*pb.Compare{command.CompareExists([]byte("large"), command.Equal, false)}, nil,
			[]*pb.Operation{command.Get([]byte("large")), command.Get([]byte("small")), command.Get(fmt.Append(nil, "absent", i))})
	}
	byKey := func(i int) *pb.Command { return command.WithKey(read(i), fmt.Append(nil, "read", i), 0) }
	inSession := func(i int) *pb.Command { return command.InSession(read(i), session, uint64(i+1), 0) }
	for i := range 20 {
		for _, c := range []*pb.Command{byKey(i), inSession(i)} {
			if r := applyNewest(s, c); r.Err != nil || !bytes.Equal(r.Steps[0].KeyValue.Value.Bytes(), large) {
				t.Fatalf("a read gave %d steps, %v", len(r.Steps), r.Err)
			}
		}
	}
	if r := applyNewest(s, putOnce("first")); !r.Repeated || r.Revision != first.Revision {
		t.Errorf("after 20 large answers, the first request gave %+v", r)
	}
	applyNewest(s, command.Write(command.Put([]byte("large"), []byte("replaced"))))
	s = restored(t, s)
	for _, c := range []*pb.Command{byKey(3), inSession(3)} {
		r := applyNewest(s, c)
		if r.Err != nil || !r.Repeated || !bytes.Equal(r.Steps[0].KeyValue.Value.Bytes(), large) || r.Steps[1].KeyValue.Value.String() != "s" || r.Steps[2].Found {
			t.Errorf("repeated, a read gave %d steps, %v", len(r.Steps), r.Err)
		}
	}
	applyNewest(s, command.Configure(&pb.Settings{HistoryRevisions: proto.Uint64(1)}))
	applyNewest(s, putOnce("second"))
	if r := applyNewest(s, byKey(3)); !errors.Is(r.Err, ErrAnswerGone) {
		t.Errorf("without the history, a repeated read gave %d steps, %v, want %v", len(r.Steps), r.Err, ErrAnswerGone)
	}
}

// A transaction that writes a key twice reads a version that no history has.
func TestValueBetweenTwoWritesIsNotMistaken(t *testing.T) {
	s, key := New(), []byte("key")
	c := command.WithKey(command.Txn(nil, []*pb.Operation{
		command.Do(command.Put(key, bytes.Repeat([]byte("a"), 200))), command.Get(key), command.Do(command.Delete(key)),
		command.Do(command.Put(key, bytes.Repeat([]byte("b"), 200))),
	}, nil), []byte("request"), 0)
	if r := applyNewest(s, c); r.Err != nil || r.Steps[1].KeyValue.Value.Bytes()[0] != 'a' {
		t.Fatalf("the transaction gave %+v", r)
	}
	if r := applyNewest(s, c); !errors.Is(r.Err, ErrAnswerGone) {
		t.Errorf("repeated, it gave %+v, want %v", r, ErrAnswerGone)
	}
}
