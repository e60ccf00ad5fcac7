package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/service"
)

type longestWrite struct {
	*httptest.ResponseRecorder
	bytes int
}

func (w *longestWrite) Write(b []byte) (int, error) {
	w.bytes = max(w.bytes, len(b))
	return w.ResponseRecorder.Write(b)
}

func TestLargeTransactionIsAnsweredInPieces(t *testing.T) {
	const keys = 8
	h, value := newHandler(newStateNode(), testOptions{}), strings.Repeat("v", largeBody)
	defer h.stop()
	for i := range keys {
		call(h, "PUT", fmt.Sprint("/key/big/", i), value)
	}
	gets := strings.Repeat(`{"op":"get","key":"big/0"},`, keys)
	txn := `{"success":[` + gets + `{"op":"get_range","prefix":"big/"},{"op":"delete_range","prefix":"big/","previous":true}]}`
	w := &longestWrite{ResponseRecorder: httptest.NewRecorder()}
	h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/txn", strings.NewReader(txn)))
	var r api.TxnResponse
	if err := json.Unmarshal(w.Body.Bytes(), &r); err != nil || len(r.Results) != keys+2 || strings.Count(w.Body.String(), value) != 3*keys {
		t.Fatalf("got %d %.200s, %v", w.Code, w.Body, err)
	}
	if w.bytes > 2*largeBody {
		t.Errorf("got a piece of %d bytes, want about one value", w.bytes)
	}
}

// A large answer on a stream waits until earlier ones are sent, and not for the memory of requests.
func TestLargeAnswersOnStreamsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newHandler(newFake("n1"), testOptions{Memory: 1}).memory
		m.Free.TryAcquire(m.Limit)
		large := fsm.KeyValue{Value: fsm.ValueOf(make([]byte, m.Limit/answeringShare/service.AnswerCopies))}
		admitted := make(chan func(), 3)
		admit := func(kv fsm.KeyValue) {
			result := newRecorder()
			w := &response{ResponseWriter: result, stream: new(service.Caller)}
			_ = m.admitAnswer(w, nil, &fsm.Result{Steps: []fsm.StepResult{{Steps: []fsm.StepResult{{Items: []fsm.KeyValue{kv}}}}}})
			m.finish(w)
			admitted <- result.release
		}
		admit(large)
		go admit(large)
		go admit(fsm.KeyValue{})
		if synctest.Wait(); len(admitted) != 2 {
			t.Fatalf("%d answers are admitted, want the first and the small one", len(admitted))
		}
		(<-admitted)()
		if synctest.Wait(); len(admitted) != 2 {
			t.Error("the second large answer waits after the first was sent")
		}
	})
}
