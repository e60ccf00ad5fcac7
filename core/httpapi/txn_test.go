package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

type (
	pbCommand  = commandpb.Command
	pbSettings = commandpb.Settings
)

func TestTxn(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{})
	const account = `"compare":[{"key":"a","target":"value","op":"=","value":"1"},{"key":"b","target":"exists","op":"=","value":false},{"key":"a","target":"version","op":"<","value":2}]`
	run(t, h, []step{
		{"PUT", "/key/a", "", "1", 200, `{"revision":1}`, `"1"`},
		{
			"POST", "/txn", "", `{` + account + `,"success":[{"op":"put","key":"b","value":"Yg==","encoding":"x"}]}`,
			400, api.CodeInvalidOperation, "",
		},
		{
			"POST", "/txn", "", `{` + account + `,"success":[{"op":"delete","key":"a"},{"op":"put","key":"Yg==","value":"/w==","encoding":"base64"},{"op":"get","key":"b"},{"op":"get","key":"a"}]}`,
			200, `{"revision":2,"succeeded":true,"results":[{"op":"delete","deleted":1},{"op":"put"},{"op":"get","item":{"key":"Yg==","value":"/w==","create_revision":2,"mod_revision":2,"version":1,"lease":"","encoding":"base64"}},{"op":"get"}]}`, "",
		},
		{
			"POST", "/txn", "", `{` + account + `,"failure":[{"op":"delete_range","prefix":"b"},{"op":"delete_range","key":"\u0000","to":""}]}`,
			200, `{"revision":3,"succeeded":false,"results":[{"op":"delete_range","deleted":1},{"op":"delete_range","deleted":0}]}`, "",
		},
		{"POST", "/txn", "", `{` + account + `}`, 200, `{"revision":3,"succeeded":false,"results":[]}`, ""},
		{"POST", "/txn", "", `{"success":[{"op":"put","key":"a","value":"1","lease":"9"}]}`, 404, api.CodeLeaseNotFound, ""},
	})
}

func TestBulkTxn(t *testing.T) {
	const bulk, write = "/txn?bulk=true", `{"op":"delete","key":"a"},`
	many := `{"compare":[{"key":"b","target":"exists","op":"=","value":false}],"success":[` + strings.Repeat(write, 5000) + `{"op":"put","key":"b","value":"1"}]}`
	run(t, newHandler(newStateNode(), testOptions{}), []step{
		{"POST", "/txn", "", many, 413, api.CodeTooManyOperations, ""},
		{"POST", bulk, "", many, 200, `{"revision":1,"succeeded":true,"results":[]}`, ""},
		{"POST", bulk, "", many, 200, `{"revision":1,"succeeded":false,"results":[]}`, ""},
		{"POST", bulk, "", `{"success":[` + strings.Repeat(`{},`, 5000) + `{}]}`, 413, api.CodeTooManyOperations, ""},
		{"POST", bulk, "", `{"success":[` + write + `{"op":"get","key":"a"}]}`, 400, api.CodeUnsupportedParameter, ""},
		{"POST", bulk, "", `{"failure":[{"op":"delete","key":"a"}]}`, 400, api.CodeUnsupportedParameter, ""},
	})
}

// A transaction can return previous values, and read and compare ranges.
func TestTxnReturnsRangesAndPreviousValues(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{})
	item := func(key, value string, created, modified, version int) string {
		return fmt.Sprintf(`{"key":%q,"value":%q,"create_revision":%d,"mod_revision":%d,"version":%d,"lease":""}`, key, value, created, modified, version)
	}
	run(t, h, []step{
		{"POST", "/key", "", `{"a/1":"1","a/2":"2"}`, 200, `{"revision":1}`, ""},
		{
			"POST", "/txn", "", `{"success":[{"op":"put","key":"a/1","keep_value":true,"previous":true},{"op":"get_range","prefix":"a/","limit":1},{"op":"get_range","key":"a/","to":"","count_only":true}]}`,
			200, `{"revision":2,"succeeded":true,"results":[{"op":"put","previous":[` + item("a/1", "1", 1, 1, 1) + `]},{"op":"get_range","range":{"count":2,"items":[` + item("a/1", "1", 1, 2, 2) + `]}},{"op":"get_range","range":{"count":2,"items":[]}}]}`, "",
		},
		{
			"POST", "/txn", "", `{"compare":[{"prefix":"a/","target":"version","op":">","value":1}],"failure":[{"op":"txn","txn":{"compare":[{"key":"a/2","to":"a/3","target":"lease","op":"=","value":""}],"success":[{"op":"delete","key":"a/2"}]}}]}`,
			200, `{"revision":3,"succeeded":false,"results":[{"op":"txn","txn":{"succeeded":true,"results":[{"op":"delete","deleted":1}]}}]}`, "",
		},
		{"PUT", "/key/a/1?prev=true", "", "new", 200, `{"revision":4,"previous":[` + item("a/1", "1", 1, 2, 2) + `]}`, `"4"`},
		{"PUT", "/key/b?prev=true", "", "b", 200, `{"revision":5}`, `"5"`},
		{"DELETE", "/key/b?prev=true", "", "", 200, `{"revision":6,"deleted":1,"previous":[` + item("b", "b", 5, 5, 1) + `]}`, ""},
		{"DELETE", "/keys?prefix=a&prev", "", "", 200, `{"revision":7,"deleted":1,"previous":[` + item("a/1", "new", 1, 4, 3) + `]}`, ""},
		{"POST", "/txn", "", `{"success":[{"op":"put","key":"a","keep_value":true}]}`, 404, api.CodeKeyNotFound, ""},
		{"POST", "/txn", "", `{"success":[{"op":"txn","txn":{"success":[{"op":"get","key":""}]}}]}`, 400, api.CodeEmptyKey, ""},
		{"POST", "/compact", "", `{"revision":5}`, 200, `{"revision":7}`, ""},
		{"GET", "/key/b?rev=4", "", "", 410, api.CodeCompacted, ""},
		{"GET", "/key/b?rev=5", "", "", 200, `{"b":"b"}`, `"05"`},
		{"POST", "/compact", "", `{"revision":5}`, 410, api.CodeCompacted, ""},
		{"POST", "/compact", "", `{"revision":9}`, 400, api.CodeFutureRevision, ""},
		{"POST", "/compact", "", `{}`, 400, api.CodeMissingField, ""},
	})
}

func TestBadTxns(t *testing.T) {
	many := strings.Repeat(`{"op":"get","key":"a"},`, 128) + `{"op":"get","key":"a"}`
	long := strings.Repeat("k", 4097)
	for body, want := range map[string]struct {
		status int
		code   string
	}{
		``:                        {400, api.CodeMalformedJSON},
		`{`:                       {400, api.CodeMalformedJSON},
		`{}{}`:                    {400, api.CodeMalformedJSON},
		`{"success":[nul]}`:       {400, api.CodeMalformedJSON},
		`{"success":"\ud800"}`:    {400, api.CodeMalformedJSON},
		"{\"success\":\"\xff\"}":  {400, api.CodeMalformedJSON},
		strings.Repeat("[", 1000): {400, api.CodeMalformedJSON},
		`{}`:                      {400, api.CodeEmptyObject},
		`{"success":[]}`:          {400, api.CodeEmptyObject},
		`null`:                    {400, api.CodeEmptyObject},
		`[]`:                      {400, api.CodeInvalidType},
		`{"success":{}}`:          {400, api.CodeInvalidType},
		`{"success":[1]}`:         {400, api.CodeInvalidType},
		`{"success":[{"op":"put","key":1,"value":"a"}]}`: {400, api.CodeInvalidType},
		`{"then":[]}`: {400, api.CodeUnknownField},
		`{"success":[{"op":"get","key":"a","if":1}]}`:                                      {400, api.CodeUnknownField},
		`{"success":[],"Success":[]}`:                                                      {400, api.CodeDuplicateField},
		`{"success":[{"op":"get","key":"a","key":"b"}]}`:                                   {400, api.CodeDuplicateField},
		`{"success":[{"op":"get","key":""}]}`:                                              {400, api.CodeEmptyKey},
		`{"compare":[{"target":"exists","op":"=","value":true}]}`:                          {400, api.CodeEmptyKey},
		`{"success":[{"op":"set","key":"a"}]}`:                                             {400, api.CodeInvalidOperation},
		`{"success":[{"op":"delete_range","key":"","to":""}]}`:                             {400, api.CodeInvalidOperation},
		nestedTxn(2, `{"op":"delete_range","key":"","to":""}`):                             {400, api.CodeInvalidOperation},
		`{"success":[{"op":"delete_range","prefix":""}]}`:                                  {400, api.CodeInvalidOperation},
		`{"compare":[{"key":"a","target":"version","op":"=","value":"1"}]}`:                {400, api.CodeInvalidOperation},
		`{"success":[{"op":"put","key":"a","value":"1","lease":"-1"}]}`:                    {400, api.CodeInvalidLease},
		`{"failure":[{"op":"get","key":"` + long + `"}]}`:                                  {413, api.CodeKeyTooLong},
		`{"failure":[{"op":"put","key":"a","value":"` + strings.Repeat("v", 1001) + `"}]}`: {413, api.CodeValueTooLarge},
		`{"failure":[` + many + `]}`:                                                       {413, api.CodeTooManyOperations},
		`{"failure":"` + strings.Repeat("v", 10_000) + `"}`:                                {413, api.CodeBodyTooLarge},
	} {
		n := newStateNode()
		n.limits = fsm.Limits{Key: 4096, Value: 1000, Operations: 128}
		w := call(newHandler(n, testOptions{MaxBody: 10_000}), "POST", "/txn", body)
		if p := wantProblem(t, w.Code, w.Header(), w.Body.String(), want.status, want.code); p.Code != want.code || len(p.Detail) > 400 {
			t.Errorf("%.80s: %+v", body, p)
		}
		if n.proposed() != 0 {
			t.Errorf("%.80s: it was proposed", body)
		}
	}
	run(t, newHandler(newStateNode(), testOptions{}), []step{
		{"POST", "/txn?rev=1", "", `{}`, 400, api.CodeUnsupportedParameter, ""},
		{"GET", "/txn", "", "", 405, api.CodeMethodNotAllowed, ""},
	})
}

// nestedTxn returns transactions that are nested to some depth, with an operation in the innermost.
func nestedTxn(depth int, operation string) string {
	return strings.Repeat(`{"success":[{"op":"txn","txn":`, depth-1) + `{"success":[` + operation + `]}` + strings.Repeat(`}]}`, depth-1)
}

func TestTxnNestedTooDeeplyNamesTheLimit(t *testing.T) {
	const get = `{"op":"get","key":"a"}`
	h := newHandler(newStateNode(), testOptions{})
	if w := call(h, "POST", "/txn", nestedTxn(5, get)); w.Code != 200 {
		t.Errorf("at the limit: got %d %s", w.Code, w.Body)
	}
	for _, body := range []string{nestedTxn(6, get), nestedTxn(17, get), nestedTxn(200, get), strings.ReplaceAll(nestedTxn(6, get), `"txn":`, `"Txn":`)} {
		w := call(h, "POST", "/txn", body)
		if p := wantProblem(t, w.Code, w.Header(), w.Body.String(), 413, api.CodeTooManyOperations); !strings.Contains(p.Detail, "at most 5 deep") {
			t.Errorf("%.200s: got %q, want the limit", body, p.Detail)
		}
	}
}

// Whatever a client of the wire types sends is decoded as intended, and decoding yields only valid
// text and known operations.
func FuzzTxn(f *testing.F) {
	f.Add([]byte(`{"compare":[{"key":"a","target":"value","op":"=","value":"1"}],"success":[{"op":"put","key":"b","value":"c"}],"failure":[{"op":"delete_range","prefix":"a"}]}`))
	f.Add([]byte(`{"success":[{"op":"delete_range","key":"YQ==","to":"","encoding":"base64"}, {"op":"get","key":"\ud83d\ude00"}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		limits := fsm.New().Limits()
		txn, err := decodeTxn(body, limits, false)
		if err != nil {
			if status := asFailure(err).status; status != 400 && status != 413 {
				t.Fatalf("%q: %d %v", body, status, err)
			}
			return
		}
		if result := fsm.New().Apply(1, 1, []*pbCommand{{Op: &commandpb.Command_Txn{Txn: txn}}})[0]; result.Err != nil && asFailure(refusedCommand(result.Err)).code != api.CodeLeaseNotFound {
			t.Fatalf("%q: %v", body, result.Err)
		}
		var request api.TxnRequest
		if err := json.Unmarshal(body, &request); err != nil {
			t.Fatalf("%q: the client's type does not take it: %v", body, err)
		}
		text, err := json.Marshal(request)
		if err != nil {
			t.Fatal(err)
		}
		again, err := decodeTxn(text, limits, false)
		if err != nil || !reflect.DeepEqual(again.String(), txn.String()) {
			t.Fatalf("%q: got %v, %v, want %v", text, again, err, txn)
		}
	})
}

// The hand-written encoders produce what the wire types would.
func TestKeyValueJSON(t *testing.T) {
	// Reflection sets every field, so that a new one is tested too.
	full := fsm.KeyValue{Key: "a", Value: fsm.ValueOf([]byte("<&>\u2028"))}
	for field, v := range reflect.ValueOf(&full).Elem().Fields() {
		if v.IsZero() {
			v.SetUint(uint64(field.Index[0]))
		}
		if got := reflect.ValueOf(wireKeyValue(full)).FieldByName(field.Name); !got.IsValid() || got.IsZero() {
			t.Errorf("wireKeyValue drops %s", field.Name)
		}
	}
	for _, kv := range []fsm.KeyValue{
		full,
		{Key: "\xff", Value: fsm.ValueOf([]byte("a"))},
		{Key: "a", Value: fsm.ValueOf([]byte("\xff"))},
		{Key: "a", Value: fsm.ValueOf([]byte{})},
	} {
		for _, withValue := range []bool{true, false} {
			want := wireKeyValue(kv)
			if !withValue {
				want.Value = nil
			}
			var got api.KeyValue
			if err := json.Unmarshal(appendKeyValue(nil, kv, withValue), &got); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, %v, want %+v", got, err, want)
			}
		}
	}
}

// A read-only transaction needs no log entry, and any node serves it.
func TestReadOnlyTxn(t *testing.T) {
	n := newStateNode()
	h := newHandler(n, testOptions{})
	run(t, h, []step{{"PUT", "/key/a", "", "1", 200, `{"revision":1}`, `"1"`}})
	written := len(n.proposals)
	n.leader = &node.Peer{ID: "n2", HTTPAddr: "127.0.0.1:1"} // unreachable
	run(t, h, []step{
		{
			"POST", "/txn", "", `{"compare":[{"key":"a","target":"value","op":"=","value":"1"}],"success":[{"op":"get_range","prefix":"a","count_only":true}],"failure":[{"op":"get","key":"b"}]}`,
			200, `{"revision":1,"succeeded":true,"results":[{"op":"get_range","range":{"count":1,"items":[]}}]}`, "",
		},
	})
	if len(n.proposals) != written {
		t.Errorf("%d commands came into the log", len(n.proposals)-written)
	}
}

// A node that catches up may install a snapshot, which replaces its state.
func TestReadOnlyTxnSeesStateAfterBarrier(t *testing.T) {
	n, installed := newStateNode(), fsm.New()
	installed.Apply(1, 7, []*pbCommand{command.Write(command.Put([]byte("a"), []byte("1")))})
	n.barrier = func(context.Context, node.ReadOptions) (time.Duration, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.state = installed
		return 0, nil
	}
	run(t, newHandler(n, testOptions{}), []step{{
		"POST", "/txn", "", `{"success":[{"op":"get_range","prefix":"a","count_only":true}]}`,
		200, `{"revision":1,"succeeded":true,"results":[{"op":"get_range","range":{"count":1,"items":[]}}]}`, "",
	}})
}
