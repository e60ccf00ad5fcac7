//go:build linux && long

package checker

import (
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// These tests give judge small histories whose verdict is known.

type calls = []porcupine.Operation

var (
	get      = model.EtcdRequest{Type: model.Range, Range: &model.RangeRequest{Start: "a"}}
	timedOut = model.MaybeEtcdResponse{Error: "timeout"}
)

func txnRequest(op model.EtcdOperation) model.EtcdRequest {
	return model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: []model.EtcdOperation{op}}}
}

func putRequest(key string, lease int64) model.EtcdRequest {
	return txnRequest(model.EtcdOperation{Type: model.PutOperation, Put: model.PutOptions{Key: key, Value: model.ToValueOrHash("1"), LeaseID: lease}})
}

func call(client int, from, to int64, request model.EtcdRequest, response model.MaybeEtcdResponse) porcupine.Operation {
	return porcupine.Operation{ClientId: client, Call: from, Return: to, Input: request, Output: response}
}

// watchOf returns a watch that receives all events of a log at once.
func watchOf(at time.Duration, log ...model.EtcdRequest) []model.WatchOperation {
	response := model.WatchResponse{Time: at}
	for _, e := range model.NewReplay(log).Events {
		response.Events = append(response.Events, model.WatchEvent{PersistedEvent: e})
	}
	return []model.WatchOperation{{Request: model.WatchRequest{WithPrefix: true, Revision: 2}, Responses: []model.WatchResponse{response}}}
}

// wantVerdict checks that judge's error contains want, or that there is none if want is empty.
func wantVerdict(t *testing.T, history report.ClientReport, want string) {
	t.Helper()
	err := judge([]report.ClientReport{history}, false)
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

// A search would try each subset of the reads that overlap a write. The order of revisions decides
// at once, and excuses nothing that the search rejects.
func TestOrderOfRevisions(t *testing.T) {
	put := putRequest("a", 0)
	compact := model.EtcdRequest{Type: model.Compact, Compact: &model.CompactRequest{Revision: 2}}
	empty := model.DeterministicModel([]string{"a"}).Init().(model.EtcdState)
	_, before := empty.Step(get)
	_, tooEarly := empty.Step(compact)
	full, written := empty.Step(put)
	_, after := full.Step(get)
	compacted, _ := full.Step(compact)
	_, tooLate := compacted.Step(compact)

	for _, tt := range []struct {
		name  string
		calls calls
		want  string // in the error
	}{
		{"old value during the write", calls{call(1, 500, 2000, get, before)}, ""},
		{"old value after the write", calls{call(1, 1001, 2000, get, before)}, "illegal"},
		{"future revision during the write", calls{call(1, 500, 2000, compact, tooEarly)}, ""},
		{"future revision after the write", calls{call(1, 1001, 2000, compact, tooEarly)}, "illegal"},
		{"compacted by an unanswered call", calls{call(1, 1100, 1200, compact, timedOut), call(2, 1300, 1400, compact, tooLate)}, ""},
		{"compacted before any call", calls{call(1, 1500, 1600, compact, timedOut), call(2, 1300, 1400, compact, tooLate)}, "illegal"},
		{"overlapping calls of one client", calls{call(0, 500, 2000, get, after)}, "concurrent request"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ops := append(calls{call(0, 1, 5, get, before), call(0, 10, 1000, put, written)}, tt.calls...)
			if tt.want == "" { // add too many reads for a search
				ops = append(ops, call(3, 30, 2000, get, before))
				for i := range 60 {
					ops = append(ops, call(4+i, 20, 2000, get, after))
				}
			}
			wantVerdict(t, report.ClientReport{KeyValue: ops}, tt.want)
		})
	}
}

// An unanswered delete of one key does not excuse a watch that misses the other keys of a revoked lease.
func TestEventsOfRevoke(t *testing.T) {
	grant := model.EtcdRequest{Type: model.LeaseGrant, LeaseGrant: &model.LeaseGrantRequest{LeaseID: 1}}
	revoke := model.EtcdRequest{Type: model.LeaseRevoke, LeaseRevoke: &model.LeaseRevokeRequest{LeaseID: 1}}
	putA, putB := putRequest("a", 1), putRequest("b", 1)
	deleteB := txnRequest(model.EtcdOperation{Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: "b"}})
	ops := calls{call(1, 450, 460, deleteB, timedOut)}
	state := model.DeterministicModel([]string{"a", "b"}).Init().(model.EtcdState)
	for i, request := range []model.EtcdRequest{get, grant, putA, putB, revoke} {
		var response model.MaybeEtcdResponse
		state, response = state.Step(request)
		at := 100 * int64(i+1)
		ops = append(ops, call(0, at, at+10, request, response))
	}
	wantVerdict(t, report.ClientReport{KeyValue: ops, Watch: watchOf(600, grant, putA, putB, revoke)}, "")
	wantVerdict(t, report.ClientReport{KeyValue: ops, Watch: watchOf(600, grant, putA, putB, deleteB)}, "still has keys")
}

// A read sees what a watch has reported before it, even if the write got no answer.
func TestReadAfterWatch(t *testing.T) {
	put := putRequest("a", 0)
	_, before := model.DeterministicModel([]string{"a"}).Init().(model.EtcdState).Step(get)
	ops := calls{call(0, 100, 200, put, timedOut), call(1, 400, 500, get, before)}
	wantVerdict(t, report.ClientReport{KeyValue: ops, Watch: watchOf(450, put)}, "")
	wantVerdict(t, report.ClientReport{KeyValue: ops, Watch: watchOf(300, put)}, "a watch had reported")

	progress := model.WatchOperation{
		Request:   model.WatchRequest{Key: "b", Revision: 2},
		Responses: []model.WatchResponse{{IsProgressNotify: true, Revision: 2, Time: 300}},
	}
	wantVerdict(t, report.ClientReport{KeyValue: ops, Watch: append(watchOf(450, put), progress)}, "a watch had reported")
}
