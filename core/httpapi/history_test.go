package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// allPages follows the cursors of a listing. Later pages give only the cursor and the limit.
func allPages[P any](t *testing.T, h http.Handler, target string, limit int) (all []P) {
	t.Helper()
	path, _, _ := strings.Cut(target, "?")
	for {
		w := call(h, "GET", fmt.Sprintf("%s&limit=%d", target, limit), "")
		var page P
		var next struct{ Cursor string }
		if w.Code != 200 || json.Unmarshal(w.Body.Bytes(), &page) != nil || json.Unmarshal(w.Body.Bytes(), &next) != nil {
			t.Fatalf("GET %s: got %d %.300s", target, w.Code, w.Body)
		}
		if all = append(all, page); next.Cursor == "" {
			return all
		}
		target = path + "?cursor=" + next.Cursor
	}
}

// changesOf lists changes as KEY@REVISION, followed by the message.
func changesOf(t *testing.T, h http.Handler, query string, limit int) string {
	t.Helper()
	var all []string
	for _, page := range allPages[api.History](t, h, "/history?"+query, limit) {
		for _, c := range page.Changes {
			all = append(all, fmt.Sprintf("%s@%d%s", c.Key, c.Revision, c.Message))
		}
	}
	return strings.Join(all, " ")
}

// withHistory makes revisions 1 to 4, a minute apart, from the start of a bubble's time.
func withHistory(t *testing.T, test func(t *testing.T, h *Handler)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(newStateNode(), testOptions{})
		defer h.stop()
		for _, s := range []step{
			{"POST", "/key", "Keyval-Message: :first", `{"a":"1","b":"1"}`, 200, `{"revision":1}`, ""},
			{"PUT", "/key/a", "Keyval-Message: :100%25 ü", "2", 200, `{"revision":2}`, `"2"`},
			{"DELETE", "/keys?prefix=b", "Keyval-Message: :gone", "", 200, `{"revision":3,"deleted":1}`, ""},
			{"POST", "/txn", "Keyval-Message: :new", `{"success":[{"op":"put","key":"c","value":""}]}`, 200, `{"revision":4,"succeeded":true,"results":[{"op":"put"}]}`, ""},
		} {
			run(t, h, []step{s})
			time.Sleep(time.Minute)
		}
		test(t, h)
	})
}

func TestHistory(t *testing.T) {
	withHistory(t, func(t *testing.T, h *Handler) {
		const all = "c@4:new b@3:gone a@2:100% ü a@1:first b@1:first"
		for range 2 { // from the history, and then from the journal
			for query, want := range map[string]string{
				"":                                    all,
				"since=1999-01-01T00:00:00Z":          all,
				"until_revision=99":                   all,
				"key=b":                               "b@3:gone b@1:first",
				"since_revision=1&until_revision=3":   "b@3:gone a@2:100% ü",
				"since=2000-01-01T01:02:30+01:00":     "c@4:new",
				"prefix=a&until=946684830.5":          "a@1:first",
				"until=1999-01-01T00:00:00Z":          "",
				"until_revision=0":                    "",
				"since=2100-01-01T00:00:00Z&from=&to": "",
			} {
				for _, limit := range []int{1, 100} {
					if got := changesOf(t, h, query, limit); got != want {
						t.Errorf("%s in pages of %d: got %q, want %q", query, limit, got, want)
					}
				}
			}
			call(h, "POST", "/compact", `{"revision":4}`)
		}
	})
}

func TestReadsAtAMoment(t *testing.T) {
	withHistory(t, func(t *testing.T, h *Handler) {
		const a1, b1 = `{"key":"a","create_revision":1,"mod_revision":1,"version":1,"lease":""}`, `{"key":"b","create_revision":1,"mod_revision":1,"version":1,"lease":""}`
		run(t, h, []step{
			{"GET", "/diff?key=b&since_revision=1&keys_only", "", "", 200, `{"from":1,"revision":4,"items":[{"key":"b","before":` + b1 + `}]}`, ""},
			{"GET", "/diff?key=b&since_revision=1&until_revision=2", "", "", 200, `{"from":1,"revision":2,"items":[]}`, ""},
			{"GET", "/diff?since_revision=0&until_revision=0", "", "", 200, `{"from":0,"revision":0,"items":[]}`, ""},
			{"POST", "/compact", "", `{"revision":4}`, 200, `{"revision":4}`, ""},
			{"GET", "/key/b?at=2000-01-01T00:01:30Z", "", "", 200, `{"b":"1"}`, `"01"`},
			{"GET", "/key/b?at_revision=3", "", "", 404, api.CodeKeyNotFound, ""},
			{"GET", "/key/a?at_revision=0", "", "", 404, api.CodeKeyNotFound, ""},
			{"GET", "/key/a?at=2100-01-01T00:00:00Z", "", "", 200, `{"a":"2"}`, `"02"`},
			{"GET", "/key/a?at_revision=99", "", "", 200, `{"a":"2"}`, `"02"`},
			{"GET", "/key/a?at=1", "", "", 410, api.CodeBeforeHistory, ""},
			{"GET", "/keys?at_revision=1&keys_only", "", "", 200, `{"revision":1,"items":[` + a1 + `,` + b1 + `]}`, ""},
		})
		if got := allPages[api.Keys](t, h, "/keys?at_revision=1", 1); len(got) != 2 || got[1].Revision != 1 || got[1].Items[0].Key != "b" {
			t.Errorf("got the pages %+v, want a and b at revision 1", got)
		}
		if got := allPages[api.Diff](t, h, "/diff?since_revision=1", 1); len(got) != 3 || got[2].From != 1 || got[2].Items[0].After.Value == nil {
			t.Errorf("got the pages %+v, want a, b and the empty c", got)
		}
		run(t, h, []step{
			{"DELETE", "/history?from=a&to=c", "", "", 200, `{"revision":4,"versions":2}`, ""},
			{"GET", "/key/a?at_revision=1", "", "", 410, api.CodeHistoryIncomplete, ""},
			{"GET", "/key/b?at_revision=1", "", "", 410, api.CodeHistoryIncomplete, ""},
			{"GET", "/keys?from=a&to=c&at_revision=1", "", "", 200, `{"revision":1,"items":[],"unknown":[{"key":"a","unknown":true}],"incomplete":true}`, ""},
			{"POST", "/revert?key=a", "", `{"to_revision":1}`, 409, api.CodeHistoryIncomplete, ""},
			{"POST", "/revert?key=a", "", `{"to_revision":1,"partial":true}`, 200, `{"revision":4,"to":1,"written":0,"deleted":0,"skipped":1}`, ""},
		})
	})
}

func TestRevert(t *testing.T) {
	withHistory(t, func(t *testing.T, h *Handler) {
		const all, counts = "/revert?all=true", `"to":1,"written":2,"deleted":1,"skipped":0`
		w := call(h, "POST", all, `{"to_revision":1,"expected_revision":2}`)
		if p := wantProblem(t, w.Code, w.Header(), w.Body.String(), 409, api.CodeChanged); p.Count != 2 || !slices.Equal(p.KeyNames(), []string{"b", "c"}) {
			t.Errorf("got %s, want the keys b and c", w.Body)
		}
		run(t, h, []step{
			{"POST", all, "", `{"to":946684830,"dry_run":true}`, 200, `{"revision":4,` + counts + `,"dry_run":true}`, ""},
			{"POST", all, "Idempotency-Key: k\nKeyval-Message: :undo", `{"to":"2000-01-01T00:00:30Z","expected_revision":4}`, 200, `{"revision":5,` + counts + `}`, ""},
			{"POST", all, "Idempotency-Key: k\nKeyval-Message: :undo", `{"to":"2000-01-01T00:00:30Z","expected_revision":4}`, 200, `{"revision":5,` + counts + `}`, ""},
			{"POST", all, "Idempotency-Key: k\nKeyval-Message: other", `{"to":"2000-01-01T00:00:30Z","expected_revision":4}`, 422, api.CodeIdempotencyKeyReused, ""},
		})
		if got, want := changesOf(t, h, "since_revision=4", 9), "a@5:undo b@5:undo c@5:undo"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestRevertChange(t *testing.T) {
	const all = "/revert?all=true"
	run(t, newHandler(newStateNode(), testOptions{}), []step{
		{"POST", "/key", "", `{"a":"1","b":"1"}`, 200, `{"revision":1}`, ""},
		{"POST", "/key", "", `{"b":"2","c":"2"}`, 200, `{"revision":2}`, ""},
		{"POST", all, "", `{"change":1}`, 409, api.CodeChanged, ""},
		{"POST", all, "", `{"change":3}`, 400, api.CodeFutureRevision, ""},
		{"POST", all, "", `{"change":2,"to_revision":1}`, 400, api.CodeMissingField, ""},
		{"POST", all, "", `{"change":2,"to":946684830}`, 400, api.CodeMissingField, ""},
		{"POST", all, "", `{"change":2,"partial":true}`, 400, api.CodeMissingField, ""},
		{"POST", all, "", `{"change":2,"dry_run":true}`, 200, `{"revision":2,"to":1,"written":1,"deleted":1,"skipped":0,"dry_run":true}`, ""},
		{"POST", all, "", `{"change":2}`, 200, `{"revision":3,"to":1,"written":1,"deleted":1,"skipped":0}`, ""},
		{"POST", all, "", `{"change":1}`, 200, `{"revision":4,"to":0,"written":0,"deleted":2,"skipped":0}`, ""},
	})
}

func TestRevertWithoutMessageNamesItsTarget(t *testing.T) {
	for _, body := range []string{`{"to_revision":1}`, `{"to":"2000-01-01T00:00:30Z"}`} {
		withHistory(t, func(t *testing.T, h *Handler) {
			call(h, "POST", "/revert?key=a", body)
			if got, want := changesOf(t, h, "since_revision=4", 9), "a@5revert to r1"; got != want {
				t.Errorf("%s: got %q, want %q", body, got, want)
			}
		})
	}
}

func TestBadHistoryRequests(t *testing.T) {
	withHistory(t, func(t *testing.T, h *Handler) {
		cursor := allPages[api.History](t, h, "/history?key=a", 1)[0].Cursor
		for _, target := range []string{
			"/history?since=yesterday", "/history?since=", "/history?since=1e99", "/history?until=99999999999999", "/history?since=1&since_revision=1",
			"/history?key=", "/history?key=a&prefix=a", "/history?limit=0", "/diff", "/diff?since_revision=2&until_revision=1",
			"/key/a?at_revision=-1", "/key/a?at=1&rev=1", "/keys?at=x", "/keys?at_revision=1&count_only",
		} {
			run(t, h, []step{{"GET", target, "", "", 400, api.CodeInvalidParameter, ""}})
		}
		for _, target := range []string{"/history?cursor=x", "/history?key=b&cursor=" + cursor, "/diff?cursor=" + cursor, "/keys?at=1&cursor=" + cursor} {
			run(t, h, []step{{"GET", target, "", "", 400, api.CodeInvalidCursor, ""}})
		}
		for _, message := range []string{"100%", "a%0Ab", "%1b[2J", "%ff", "\u009b", strings.Repeat("m", 513), "a\nKeyval-Message: b"} {
			run(t, h, []step{{"PUT", "/key/a", "Keyval-Message: " + message, "", 400, api.CodeInvalidMessage, ""}})
		}
		run(t, h, []step{
			{"DELETE", "/history", "", "", 400, api.CodeInvalidParameter, ""},
			{"POST", "/revert?prefix=", "", `{"to_revision":1}`, 400, api.CodeInvalidParameter, ""},
			{"POST", "/revert?key=a", "", `{}`, 400, api.CodeMissingField, ""},
			{"POST", "/revert?key=a", "", `{"to":1,"to_revision":1}`, 400, api.CodeMissingField, ""},
			{"POST", "/revert?key=a", "", `{"to":"noon"}`, 400, api.CodeInvalidType, ""},
			{"POST", "/revert?key=a", "", `{"to_revision":1,"dryrun":true}`, 400, api.CodeUnknownField, ""},
			{"POST", "/revert?key=a", "", `{"to":"2100-01-01T00:00:00Z"}`, 400, api.CodeFutureTime, ""},
			{"POST", "/revert?key=a", "", `{"to_revision":5}`, 400, api.CodeFutureRevision, ""},
			{"POST", "/revert?key=a", "", `{"to":1}`, 410, api.CodeBeforeHistory, ""},
			{"POST", "/leases", "Keyval-Message: why", `{"ttl":5}`, 400, api.CodeUnsupportedHeader, ""},
		})
	})
}

func TestHistoryPagesAreBounded(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{})
	for i := range 8 {
		call(h, "PUT", fmt.Sprint("/key/", i), strings.Repeat("v", 1<<20))
	}
	if got, want := changesOf(t, h, "", 100), "7@8 6@7 5@6 4@5 3@4 2@3 1@2 0@1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, target := range []string{"/history", "/diff?since_revision=0", "/keys?at_revision=8"} {
		if w := call(h, "GET", target, ""); w.Body.Len() > maxPageBytes || !strings.Contains(w.Body.String(), `"cursor"`) {
			t.Errorf("%s: got %d bytes, want at most %d and a cursor", target, w.Body.Len(), maxPageBytes)
		}
	}
}

func TestChangeJSON(t *testing.T) {
	kv, at := fsm.KeyValue{Key: "k\xff", Value: fsm.ValueOf([]byte("v")), CreateRevision: 1, ModRevision: 2, Version: 3}, time.UnixMilli(1500).UTC()
	c := fsm.Change{Key: kv.Key, Revision: 2, Time: at, Approximate: true, Author: `"a"`, Message: `\ü`, Before: &kv, After: &kv}
	wire := wireKeyValue(kv)
	want := api.Change{Key: kv.Key, Revision: 2, Time: at, Approximate: true, Author: `"a"`, Message: `\ü`, Before: &wire, After: &wire}
	var got api.Change
	if err := json.Unmarshal(appendChange(nil, &c, false), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

// Without a journal, a time within a minute of changes means any of them.
func TestTimeThatMeansSeveralRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(newStateNode(), testOptions{})
		defer h.stop()
		call(h, "PATCH", "/settings", `{"journal_bytes":0,"history_revisions":1}`)
		for _, key := range []string{"a", "b", "c", "d", "e"} {
			call(h, "PUT", "/key/"+key, "1")
			time.Sleep(20 * time.Second)
		}
		const at = "2000-01-01T00:00:30Z"
		run(t, h, []step{
			{"GET", "/key/b?at=" + at, "", "", 410, api.CodeHistoryIncomplete, ""},
			{"GET", "/key/d?at=" + at, "", "", 404, api.CodeKeyNotFound, ""},
			{"GET", "/diff?since_revision=0&until=" + at, "", "", 410, api.CodeHistoryIncomplete, ""},
			{"POST", "/revert?all=true", "", `{"to":"` + at + `"}`, 409, api.CodeHistoryIncomplete, ""},
			{"POST", "/revert?all=true", "", `{"to":"` + at + `","partial":true}`, 200, `{"revision":6,"to":0,"to_last":2,"written":0,"deleted":3,"skipped":2}`, ""},
		})
		if got := allPages[api.Diff](t, h, "/diff?to=c&since="+at, 1); len(got) != 2 || !got[1].Items[0].Unknown {
			t.Errorf("got the pages %+v, want b to be unknown on the second", got)
		}
	})
}

func TestHistoryAheadOfTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStateNode()
		h := newHandler(n, testOptions{})
		defer h.stop()
		for _, value := range []string{"1", "2"} {
			call(h, "PUT", "/key/a", value)
			time.Sleep(time.Minute)
		}
		put := command.Write(command.Put([]byte("a"), []byte("3")))
		n.state.ApplyEntry(fsm.Entry{Index: 3, Term: 7, Time: time.Now().AddDate(5, 0, 0), Commands: []*commandpb.Command{put}}, nil)
		time.Sleep(time.Minute)
		const recently = "2000-01-01T00:02:30Z"
		run(t, h, []step{
			{"GET", "/key/a?at=2000-01-01T00:00:30Z", "", "", 200, `{"a":"1"}`, `"01"`},
			{"GET", "/key/a?at=" + recently, "", "", 503, api.CodeClockAhead, ""},
			{"POST", "/revert?key=a", "", `{"to":"` + recently + `"}`, 503, api.CodeClockAhead, ""},
			{"PUT", "/key/a", "", "4", 200, `{"revision":4}`, `"4"`},
			{"GET", "/key/a?at=" + recently, "", "", 410, api.CodeHistoryIncomplete, ""},
			{"GET", "/key/a?at=2000-01-01T00:03:00Z", "", "", 200, `{"a":"4"}`, `"04"`},
		})
	})
}

// After a restore, the revisions in a cursor may be those of another history.
func TestCursorEndsAtRestore(t *testing.T) {
	start := func(value string) *Handler {
		h := newHandler(restoringNode{newStateNode()}, testOptions{})
		t.Cleanup(h.stop)
		for _, key := range []string{"a", "b", "c"} {
			call(h, "PUT", "/key/"+key, value)
		}
		return h
	}
	backup := call(start("theirs"), "GET", "/backup", "").Body.String()
	for _, target := range []string{"/keys?prefix=", "/keys?at_revision=3", "/diff?since_revision=0", "/history?prefix="} {
		h := start("ours")
		var first struct{ Cursor string }
		if err := json.Unmarshal(call(h, "GET", target+"&limit=1", "").Body.Bytes(), &first); err != nil {
			t.Fatal(err)
		}
		call(h, "PUT", "/restore/1?offset=0", backup)
		call(h, "POST", "/restore/1", fmt.Sprintf(`{"size":%d}`, len(backup)))
		if w := call(h, "GET", target+"&cursor="+first.Cursor, ""); w.Code != 410 || !strings.Contains(w.Body.String(), api.CodeCompacted) {
			t.Errorf("%s continued with %d %s, want 410 %s", target, w.Code, w.Body, api.CodeCompacted)
		}
		if pages := allPages[struct{}](t, h, target, 1); len(pages) != 3 {
			t.Errorf("%s has %d pages after the restore, want 3", target, len(pages))
		}
	}
}
