//go:build linux && long

package checker

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// byRevision returns a history in which the calls follow each other in the order of their revisions,
// which leaves the checker almost nothing to search. Applied has the write behind each revision.
//
// Each call only shrinks within its own interval, and only unanswered calls are answered or dropped.
// So if the result is linearizable, the reports are too. It reports false if a call does not fit.
func byRevision(reports []report.ClientReport, applied []porcupine.Operation) ([]report.ClientReport, bool) {
	ops := operations(without(reports, applied))
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	ordered := slices.Clone(applied) // first, because a write precedes the reads of its revision
	var rest []porcupine.Operation
	future := map[int64]int64{} // the last call that found a revision in the future
	for _, op := range ops {
		switch request, response := parts(op); {
		case response.Revision > 0:
			ordered = append(ordered, op)
		case request.Type == model.Compact && strings.Contains(response.ClientError, "future revision"):
			future[request.Compact.Revision] = op.Call
			rest = append(rest, op)
		case request.Type != model.Compact || response.Error == "" || mayExplainRefusal(op, ops):
			rest = append(rest, op)
		}
	}
	slices.SortStableFunc(ordered, func(a, b porcupine.Operation) int {
		_, x := parts(a)
		_, y := parts(b)
		return cmp.Compare(x.Revision, y.Revision)
	})
	var now int64
	for i := range ordered {
		op := &ordered[i]
		_, response := parts(*op)
		op.Call = max(op.Call, now+1, future[response.Revision])
		if now = op.Call + 1; now > op.Return {
			return nil, false
		}
		op.Return = now
	}
	ops = slices.Concat(ordered, rest)
	for i := range ops {
		ops[i].ClientId = i // the checker wants each client's calls in order
	}
	reports = slices.Clone(reports)
	for i := range reports {
		reports[i].KeyValue = nil
	}
	return append(reports, report.ClientReport{KeyValue: ops}), true
}

// mayExplainRefusal reports whether an unanswered compaction can be the reason why another was refused.
func mayExplainRefusal(compaction porcupine.Operation, ops []porcupine.Operation) bool {
	lost, _ := parts(compaction)
	return slices.ContainsFunc(ops, func(op porcupine.Operation) bool {
		request, response := parts(op)
		return request.Type == model.Compact && strings.Contains(response.ClientError, "compacted") &&
			request.Compact.Revision <= lost.Compact.Revision && compaction.Call < op.Return
	})
}

// A search would try each subset of the reads that overlap a write. The order of revisions decides
// at once, and does not excuse a stale read.
func TestOrderOfRevisions(t *testing.T) {
	get := model.EtcdRequest{Type: model.Range, Range: &model.RangeRequest{RangeOptions: model.RangeOptions{Start: "a"}}}
	put := model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: []model.EtcdOperation{
		{Type: model.PutOperation, Put: model.PutOptions{Key: "a", Value: model.ToValueOrHash("1")}},
	}}}
	empty := model.DeterministicModel([]string{"a"}).Init().(model.EtcdState)
	_, before := empty.Step(get)
	full, written := empty.Step(put)
	_, after := full.Step(get)
	history := func(newReads int, oldRead int64) []report.ClientReport {
		ops := []porcupine.Operation{
			{ClientId: 0, Input: put, Output: written, Call: 1, Return: 1000},
			{ClientId: 1, Input: get, Output: before, Call: oldRead, Return: 2000},
		}
		for i := range newReads {
			ops = append(ops, porcupine.Operation{ClientId: 2 + i, Input: get, Output: after, Call: 2, Return: 2000})
		}
		return []report.ClientReport{{KeyValue: ops}}
	}
	if err := judge(history(60, 3), true); err != nil {
		t.Errorf("a read of the old value during the write: %v", err)
	}
	if err := judge(history(1, 1001), true); err == nil || errors.Is(err, errUndecided) {
		t.Errorf("a read of the old value after the write: got %v, want a violation", err)
	}
}
