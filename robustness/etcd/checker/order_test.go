//go:build linux && long

package checker

import (
	"cmp"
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
	if !sequential(reports) {
		return nil, false
	}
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

// sequential reports whether each client made one call at a time. The checker requires that, but
// cannot see it once the calls have shrunk.
func sequential(reports []report.ClientReport) bool {
	returned := map[int]int64{}
	for _, op := range operations(reports) {
		if op.Call <= returned[op.ClientId] || op.Return <= op.Call {
			return false
		}
		returned[op.ClientId] = op.Return
	}
	return true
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
// at once, and excuses nothing that the search rejects.
func TestOrderOfRevisions(t *testing.T) {
	get := model.EtcdRequest{Type: model.Range, Range: &model.RangeRequest{RangeOptions: model.RangeOptions{Start: "a"}}}
	put := model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: []model.EtcdOperation{
		{Type: model.PutOperation, Put: model.PutOptions{Key: "a", Value: model.ToValueOrHash("1")}},
	}}}
	compact := model.EtcdRequest{Type: model.Compact, Compact: &model.CompactRequest{Revision: 2}}
	empty := model.DeterministicModel([]string{"a"}).Init().(model.EtcdState)
	_, before := empty.Step(get)
	_, tooEarly := empty.Step(compact)
	full, written := empty.Step(put)
	_, after := full.Step(get)
	compacted, _ := full.Step(compact)
	_, tooLate := compacted.Step(compact)
	lost := model.MaybeEtcdResponse{Error: "timeout"}

	type calls = []porcupine.Operation
	call := func(client int, from, to int64, request model.EtcdRequest, response model.MaybeEtcdResponse) porcupine.Operation {
		return porcupine.Operation{ClientId: client, Call: from, Return: to, Input: request, Output: response}
	}
	for _, tt := range []struct {
		name  string
		calls calls
		want  string // in the error
	}{
		{"old value during the write", calls{call(1, 500, 2000, get, before)}, ""},
		{"old value after the write", calls{call(1, 1001, 2000, get, before)}, "illegal"},
		{"future revision during the write", calls{call(1, 500, 2000, compact, tooEarly)}, ""},
		{"future revision after the write", calls{call(1, 1001, 2000, compact, tooEarly)}, "illegal"},
		{"compacted by an unanswered call", calls{call(1, 1100, 1200, compact, lost), call(2, 1300, 1400, compact, tooLate)}, ""},
		{"compacted before any call", calls{call(1, 1500, 1600, compact, lost), call(2, 1300, 1400, compact, tooLate)}, "illegal"},
		{"overlapping calls of one client", calls{call(0, 500, 2000, get, after)}, "concurrent request"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ops := append(calls{call(0, 1, 5, get, before), call(0, 10, 1000, put, written)}, tt.calls...)
			if tt.want != "" {
				if err := judge([]report.ClientReport{{KeyValue: ops}}, true); err == nil || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("got %v, want an error with %q", err, tt.want)
				}
				return
			}
			// These reads are too many for a search.
			ops = append(ops, call(3, 30, 2000, get, before))
			for i := range 60 {
				ops = append(ops, call(4+i, 20, 2000, get, after))
			}
			if err := judge([]report.ClientReport{{KeyValue: ops}}, true); err != nil {
				t.Error(err)
			}
		})
	}
}
