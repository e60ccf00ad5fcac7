package fsm

import (
	"fmt"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

const (
	// maxNesting is how deep transactions can be within others.
	maxNesting = 16
	// maxWithin is how many entries all transactions within one can have together, unless the
	// cluster's limit for each is higher: what a step reads depends on all before it.
	maxWithin = 1024
)

// StepResult is the outcome of one operation of a transaction.
type StepResult struct {
	// KeyValue is what a get read; it is empty if the key does not exist.
	KeyValue KeyValue
	Found    bool
	// Deleted counts the keys that a deletion removed.
	Deleted uint64
	// Previous is what a put replaced or a deletion removed, where that was asked for.
	Previous []KeyValue
	// Items are the keys that a scan read, and Count is how many its range has.
	Items []KeyValue
	Count uint64
	// Succeeded and Steps are the outcome of a nested transaction.
	Succeeded bool
	Steps     []StepResult
}

// transact applies one of the transaction's branches at one revision. Both are
// checked first, so that a malformed one is refused whichever is chosen. Held is how
// many keys the results of the same entry have already.
func (s *State) transact(t *pb.Txn, held int, result *Result) error {
	within := 0
	if err := s.checkTxn(t, 1, &within); err != nil {
		return err
	}
	compared := 0
	c, err := s.choose(t, &compared)
	if err != nil {
		return err
	}
	if err := s.admitCourse(&c, s.answerLimit(t, held)); err != nil {
		return err
	}
	revision := s.revision + 1
	steps, changed := s.follow(&c, revision, result)
	if changed {
		s.revision = revision
	}
	result.Succeeded, result.Steps = c.succeeded, steps
	return nil
}

// checkTxn counts in within the entries of the transactions that are in another.
func (s *State) checkTxn(t *pb.Txn, depth int, within *int) error {
	compare, success, failure := len(t.GetCompare()), len(t.GetSuccess()), len(t.GetFailure())
	if depth > 1 {
		*within += compare + success + failure
	}
	switch most := s.cluster.limits.operations; {
	case max(compare, success, failure) > most:
		return fmt.Errorf("%w: %d is the limit", ErrTooMany, most)
	case depth > maxNesting:
		return fmt.Errorf("%w: transactions can be within each other %d deep", ErrTooMany, maxNesting)
	case *within > max(maxWithin, most):
		return fmt.Errorf("%w: %d is the limit of all transactions within one together", ErrTooMany, max(maxWithin, most))
	}
	for _, c := range t.GetCompare() {
		if err := checkCompare(c); err != nil {
			return err
		}
	}
	for _, branch := range [][]*pb.Operation{t.GetSuccess(), t.GetFailure()} {
		for _, o := range branch {
			if err := s.checkOperation(o, depth, within); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *State) checkOperation(o *pb.Operation, depth int, within *int) error {
	switch step := o.GetStep().(type) {
	case *pb.Operation_Mutation:
		_, isPut := step.Mutation.GetAction().(*pb.Mutation_Put)
		if keeps(step.Mutation) && !isPut {
			return ErrUnknownCommand
		}
		return s.checkMutation(step.Mutation)
	case *pb.Operation_Get:
		return checkKey(step.Get)
	case *pb.Operation_Scan:
		return nil
	case *pb.Operation_Txn:
		return s.checkTxn(step.Txn, depth+1, within)
	}
	return ErrUnknownCommand
}

// keeps says whether a put takes over something of what is there.
func keeps(m *pb.Mutation) bool { return m.GetKeepValue() || m.GetKeepLease() }
