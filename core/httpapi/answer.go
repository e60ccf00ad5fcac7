package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/service"
)

// The answer to a write or a transaction may hold many values. Its size is known only once the command is applied,
// when it must no longer fail for lack of memory. So:
//
//   - A request gets its answer in pieces, which takes little memory.
//   - On a client's stream an answer is one frame. Large ones take turns.
//   - The leader sends a follower an answer only if both can reserve the memory at once. Otherwise the follower
//     takes the result from its own state machine, which applies the same entry, and answers like the leader would.

// itemBytes estimates an item of an answer without its key and its value.
const itemBytes = 100

// answerSize estimates the bytes of the items in the answer to a command.
func answerSize(steps []fsm.StepResult) (size int) {
	for i := range steps {
		s := &steps[i]
		if s.Found {
			size += itemsSize(s.KeyValue)
		}
		size += itemsSize(s.Previous...) + itemsSize(s.Items...) + answerSize(s.Steps)
	}
	return size
}

func itemsSize(items ...fsm.KeyValue) (size int) {
	for i := range items {
		size += itemBytes + len(items[i].Key) + items[i].Value.Len()
	}
	return size
}

// reserveForwarded is TryTake for the leader's answer to a follower.
func (m memory) reserveForwarded(result *fsm.Result) (reserved int64, ok bool) {
	size := answerSize(result.Steps)
	if size <= service.SmallBody {
		return 0, true
	}
	return m.TryTake(service.AnswerCopies * size)
}

// errWithheld means that a follower must answer a write from its own result.
var errWithheld = errors.New("the write was applied, but its answer is too large to be forwarded")

// admitAnswer makes room for the answer to c, which was applied. C is nil if this node has not proposed it.
// The only error is errWithheld.
func (m memory) admitAnswer(w *response, c *commandpb.Command, result *fsm.Result) error {
	if c.GetTagOrigin() != 0 {
		reserved, ok := m.reserveForwarded(result)
		if w.reserved += reserved; !ok {
			return errWithheld
		}
	} else if size := answerSize(result.Steps); size > largeBody && w.isStreamResult() {
		// An answer that has its turn waits only for its client, so the queue always moves. Waiting for free
		// memory would not: the bodies of the waiting operations may hold it all.
		w.answering = min(int64(service.AnswerCopies*size), m.Limit/answeringShare)
		_ = m.answering.Acquire(context.Background(), w.answering) // fails only if its context ends
	}
	return nil
}

// withheld returns the result for errWithheld. Its status makes followers of all releases look in their logs.
func withheld() *mux.Result {
	f := failure{
		status: http.StatusGatewayTimeout, code: api.CodeOutcomeUnknown, outcome: outcomeUnknown,
		detail: errWithheld.Error() + ", and the node that you asked has yet to apply it: check the keys instead of sending it again",
	}
	body, _ := json.Marshal(f.problem()) // a problem can always be encoded
	fields := mux.Fields(nil).With(contentType, typeProblem[0]).With(leaderlink.HeaderApplied, "true")
	return &mux.Result{Status: f.status, Fields: fields, Body: body}
}

func (w *response) sendWithheld() {
	result := withheld()
	w.Header().Set(leaderlink.HeaderApplied, "true")
	w.send(result.Status, typeProblem, result.Body)
	w.status = http.StatusOK // for metrics and logs, the write has succeeded
}

// spillFunc may send the beginning of an answer, and returns the buffer to which the rest is appended.
type spillFunc func(b []byte) []byte

// sendInPieces sends the JSON that build returns, after any that it has spilled.
func (w *response) sendInPieces(build func(spillFunc) []byte) {
	write := func(b []byte) {
		if !w.started {
			w.send(http.StatusOK, typeJSON, nil)
		}
		_, _ = w.Write(b) // fails only if the client is gone
	}
	rest := build(func(b []byte) []byte {
		if len(b) <= largeBody {
			return b
		}
		write(b)
		return b[:0]
	})
	if w.started {
		write(rest)
	} else {
		w.send(http.StatusOK, typeJSON, rest)
	}
}
