//go:build linux && long

package checker

import (
	"cmp"
	"slices"
	"strings"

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
