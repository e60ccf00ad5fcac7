package fsm

import (
	"bytes"
	"fmt"
	"slices"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// course is the way that a transaction takes: a branch, and the courses of the transactions in
// that, in their order.
type course struct {
	succeeded bool
	branch    []*pb.Operation
	nested    []course
}

// choose finds the course. All comparisons are about the state before the transaction.
func (s *State) choose(t *pb.Txn, compared *int) (c course, err error) {
	c = course{succeeded: true, branch: t.GetSuccess()}
	for _, one := range t.GetCompare() {
		if one.GetAll() != nil {
			if *compared += s.space.live.count(rangeOf(one)); *compared > s.visitLimit() {
				return c, fmt.Errorf("%w: its comparisons can look at %d keys together: compare fewer or smaller ranges", ErrAnswerTooLarge, s.visitLimit())
			}
		}
		c.succeeded = c.succeeded && s.holds(one)
	}
	if !c.succeeded {
		c.branch = t.GetFailure()
	}
	for _, o := range c.branch {
		if o.GetTxn() == nil {
			continue
		}
		nested, err := s.choose(o.GetTxn(), compared)
		if err != nil {
			return c, err
		}
		c.nested = append(c.nested, nested)
	}
	return c, nil
}

// needs is what the operations of a course need of the state.
type needs struct {
	mutations []*pb.Mutation
	limit     answerLimit
	read      int    // bytes, or more
	visited   int    // keys that scans look at; since version 5
	back      uint64 // revisions that scans go back: each counts its keys by all changes since
}

// admitCourse checks what the operations need of the state, and that their answer
// can be remembered.
func (s *State) admitCourse(c *course, limit answerLimit) error {
	n := needs{mutations: make([]*pb.Mutation, 0, len(c.branch)), limit: limit}
	if err := s.foresee(c, &n); err != nil {
		return err
	}
	return s.admit(n.mutations)
}

// foresee goes over the operations in their order, and completes those that keep something.
func (s *State) foresee(c *course, n *needs) error {
	nested, own := 0, false
	for i, o := range c.branch {
		var err error
		switch step := o.GetStep().(type) {
		case *pb.Operation_Mutation:
			m := step.Mutation
			if keeps(m) {
				if m, err = s.complete(m, n.mutations); err != nil {
					return err
				}
				if !own { // the command stays what it is
					c.branch, own = slices.Clone(c.branch), true
				}
				c.branch[i] = &pb.Operation{Step: &pb.Operation_Mutation{Mutation: m}}
			}
			if m.GetPrevious() {
				err = s.foreseePrevious(m, n)
			}
			n.mutations = append(n.mutations, m)
		case *pb.Operation_Get:
			n.read += s.readSize(step.Get, n.mutations)
		case *pb.Operation_Scan:
			err = s.foreseeScan(step.Scan, n)
		case *pb.Operation_Txn:
			err = s.foresee(&c.nested[nested], n)
			nested++
		}
		if err == nil && n.read > n.limit.bytes {
			err = n.limit.exceeded()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// complete gives a put the value or the lease that its key has behind the mutations before it.
func (s *State) complete(m *pb.Mutation, before []*pb.Mutation) (*pb.Mutation, error) {
	value, lease, found := s.behind(m.GetKey(), before)
	if !found {
		return nil, ErrNoKey
	}
	whole := &pb.Mutation{Key: m.Key, Action: m.Action, Lease: m.Lease, Previous: m.Previous}
	if m.GetKeepValue() {
		whole.Action = &pb.Mutation_Put{Put: value}
	}
	if m.GetKeepLease() {
		whole.Lease = lease
	}
	return whole, nil
}

func (s *State) behind(key []byte, before []*pb.Mutation) (value []byte, lease uint64, found bool) {
	for _, m := range slices.Backward(before) {
		same := bytes.Equal(m.GetKey(), key)
		switch action := m.GetAction().(type) {
		case *pb.Mutation_Put:
			if same {
				return action.Put, m.GetLease(), true
			}
		case *pb.Mutation_Delete:
			if same {
				return nil, 0, false
			}
		case *pb.Mutation_DeleteRange:
			if (Range{string(m.GetKey()), string(action.DeleteRange.GetTo())}).Contains(string(key)) {
				return nil, 0, false
			}
		}
	}
	rec, found := s.newest(key)
	if !found {
		return nil, 0, false
	}
	f := rec.fields()
	return bytesOf(f.value), f.lease, true
}

// follow carries out the operations of a course that was admitted.
func (s *State) follow(c *course, revision uint64, result *Result) (steps []StepResult, changed bool) {
	steps = make([]StepResult, len(c.branch))
	nested := 0
	for i, o := range c.branch {
		step, did := &steps[i], false
		switch op := o.GetStep().(type) {
		case *pb.Operation_Mutation:
			if op.Mutation.GetPrevious() {
				step.Previous = s.previous(op.Mutation)
			}
			step.Deleted, did = s.mutate(op.Mutation, revision)
			result.Deleted += step.Deleted
		case *pb.Operation_Get:
			if rec, found := s.newest(op.Get); found {
				step.KeyValue, step.Found = rec.keyValue(), true
			}
		case *pb.Operation_Scan:
			step.Items, step.Count = s.scan(op.Scan)
		case *pb.Operation_Txn:
			step.Steps, did = s.follow(&c.nested[nested], revision, result)
			step.Succeeded = c.nested[nested].succeeded
			nested++
		}
		changed = changed || did
	}
	return steps, changed
}
