//go:build linux && long

package checker

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// A sighting is a change that a client saw in a read or a watch.
type sighting struct {
	model.Event
	keyOnly bool
	at      int64 // when
}

func parts(op porcupine.Operation) (model.EtcdRequest, model.MaybeEtcdResponse) {
	return op.Input.(model.EtcdRequest), op.Output.(model.MaybeEtcdResponse)
}

func operations(reports []report.ClientReport) (all []porcupine.Operation) {
	for _, r := range reports {
		all = append(all, r.KeyValue...)
	}
	return all
}

// persisted replaces etcd's log: it returns the client's request behind each revision.
//
// An acknowledged write names its own revision. For any other revision, it takes the unanswered
// request that makes the change that reads and watches saw. The checker runs these requests
// through its model, so watches are never compared with themselves. A wrong choice here can
// cause a false alarm, but only narrows the orders that the linearizability search accepts.
//
// It also returns the write behind each revision, with the model's answer if the client got none,
// and the unanswered writes that changed no key.
func persisted(reports []report.ClientReport) (log []model.EtcdRequest, applied, idle []porcupine.Operation, err error) {
	ops := operations(reports)
	seen, last := sightings(reports)
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	var compactions []model.EtcdRequest
	var writes, revoked, maybeRevoked []porcupine.Operation // their revisions are not known
	acknowledged := map[int64]porcupine.Operation{}
	for _, op := range ops {
		request, response := parts(op)
		last = max(last, response.Revision)
		switch failed := response.Error != ""; {
		case request.Type == model.LeaseGrant && !failed:
			log = append(log, request)
		case request.Type == model.LeaseGrant:
			idle = append(idle, op)
		case request.Type == model.Compact && failed:
			compactions = append(compactions, request)
		case request.Type == model.LeaseRevoke && !failed:
			revoked = append(revoked, op)
		case request.Type == model.LeaseRevoke:
			maybeRevoked = append(maybeRevoked, op)
		case request.Type != model.Txn || request.IsRead():
		case failed:
			writes = append(writes, op)
		case changed(request.Txn, response.Txn):
			if _, taken := acknowledged[response.Revision]; taken {
				return nil, nil, nil, fmt.Errorf("two writes were acknowledged with revision %d", response.Revision)
			}
			acknowledged[response.Revision] = op
		}
	}
	open := slices.Concat(writes, revoked, maybeRevoked)
	state := model.DeterministicModel(model.ModelKeys(ops)).Init().(model.EtcdState)
	for _, grant := range log {
		state, _ = state.Step(grant)
	}
	for revision := int64(2); revision <= last; revision++ {
		write, known := acknowledged[revision]
		if !known {
			i := slices.IndexFunc(open, func(op porcupine.Operation) bool { return explains(op, state, seen[revision], true) })
			if i < 0 { // if no watch saw the revision, reads may have seen only a part of it
				i = slices.IndexFunc(open, func(op porcupine.Operation) bool { return explains(op, state, seen[revision], false) })
			}
			switch {
			case i < 0 && len(seen[revision]) == 0:
				return nil, nil, nil, fmt.Errorf("%w: no answer, read or watch shows the change at revision %d", errUndecided, revision)
			case i < 0:
				return nil, nil, nil, fmt.Errorf("no request explains revision %d: %+v", revision, seen[revision][0].Event)
			}
			write = open[i]
			open = slices.Delete(open, i, i+1)
		}
		request, response := parts(write)
		var answer model.MaybeEtcdResponse
		if state, answer = state.Step(request); state.Revision != revision {
			return nil, nil, nil, fmt.Errorf("the write that was acknowledged with revision %d cannot have succeeded: %+v", revision, *request.Txn)
		}
		if slices.ContainsFunc(revoked, func(op porcupine.Operation) bool { return leftKeys(op, state) }) {
			return nil, nil, nil, fmt.Errorf("the lease that was revoked at revision %d still has keys", revision)
		}
		if response.Error != "" {
			write.Output, write.Return = answer, math.MaxInt64
		}
		log, applied = append(log, request), append(applied, write)
	}
	idle = append(idle, slices.DeleteFunc(open, func(op porcupine.Operation) bool { _, r := parts(op); return r.Error == "" })...)
	// At the end of the log, an unanswered compaction stays one that may or may not have happened.
	return append(log, compactions...), applied, idle, nil
}

// leftKeys reports whether a revoke was acknowledged with the state's revision, although its lease has
// keys there. The search would give that revision to the revoke, and the watches' log to another write.
func leftKeys(revoke porcupine.Operation, state model.EtcdState) bool {
	request, response := parts(revoke)
	if response.Revision != state.Revision {
		return false
	}
	after, _ := state.Step(request)
	return after.Revision != state.Revision
}

func changed(request *model.TxnRequest, response *model.TxnResponse) bool {
	branch := request.OperationsOnSuccess
	if response.Failure {
		branch = request.OperationsOnFailure
	}
	for i, op := range branch {
		if op.Type == model.PutOperation || i < len(response.Results) && response.Results[i].Deleted > 0 {
			return true
		}
	}
	return false
}

// explains reports whether op takes the state to its next revision, with the changes seen there
// and, if exact is set, no others.
func explains(op porcupine.Operation, before model.EtcdState, seen []sighting, exact bool) bool {
	request, response := parts(op)
	answered := response.Error == ""
	if answered && response.Revision != before.Revision+1 || !answered && len(seen) == 0 {
		return false
	}
	after, _ := before.Step(request)
	for i, key := range after.Keys {
		if exact && after.KeyValues[i] != before.KeyValues[i] && !slices.ContainsFunc(seen, func(s sighting) bool { return s.Key == key }) {
			return false
		}
	}
	return after.Revision > before.Revision && !slices.ContainsFunc(seen, func(s sighting) bool {
		_, was := before.GetValue(s.Key)
		now, is := after.GetValue(s.Key)
		if s.Type == model.DeleteOperation {
			return s.at < op.Call || !was || is
		}
		return s.at < op.Call || !is || now.ModRevision != after.Revision || !s.keyOnly && now.Value != s.Value
	})
}

func sightings(reports []report.ClientReport) (seen map[int64][]sighting, last int64) {
	seen = map[int64][]sighting{}
	for _, r := range reports {
		for _, w := range r.Watch {
			for _, response := range w.Responses {
				for _, e := range response.Events {
					seen[e.Revision] = append(seen[e.Revision], sighting{Event: e.Event, at: int64(response.Time)})
					last = max(last, e.Revision)
				}
			}
		}
		for _, op := range r.KeyValue {
			if request, response := parts(op); response.Range != nil {
				for _, kv := range response.Range.KVs {
					put := model.Event{Type: model.PutOperation, Key: kv.Key, Value: kv.Value}
					seen[kv.ModRevision] = append(seen[kv.ModRevision], sighting{put, request.Range.KeysOnly, op.Return})
				}
			}
		}
	}
	return seen, last
}

// without returns the reports without some operations. If those had no answer, an order for the
// rest is one for all, in which they were lost.
func without(reports []report.ClientReport, lost []porcupine.Operation) []report.ClientReport {
	reports = slices.Clone(reports)
	for i, r := range reports {
		reports[i].KeyValue = slices.DeleteFunc(slices.Clone(r.KeyValue), func(op porcupine.Operation) bool {
			return slices.ContainsFunc(lost, func(l porcupine.Operation) bool { return l.ClientId == op.ClientId && l.Call == op.Call })
		})
	}
	return reports
}
