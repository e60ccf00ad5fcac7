package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

func TestListKeys(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{})
	item := func(key, value string, revision int) string {
		return fmt.Sprintf(`{"key":%q,"value":%q,"create_revision":%d,"mod_revision":%[3]d,"version":1,"lease":""}`, key, value, revision)
	}
	run(t, h, []step{
		{"GET", "/keys", "", "", 200, `{"revision":0,"items":[]}`, ""},
		{"POST", "/key", "", `{"a":"1","b/1":"","b/2":"3"}`, 200, `{"revision":1}`, ""},
		{"PUT", "/key/c", "", "\xff", 200, `{"revision":2}`, `"2"`},
		{"GET", "/keys?prefix=b/", "", "", 200, `{"revision":2,"items":[` + item("b/1", "", 1) + "," + item("b/2", "3", 1) + `]}`, ""},
		{"GET", "/keys?from=b%2F2&to=c", "", "", 200, `{"revision":2,"items":[` + item("b/2", "3", 1) + `]}`, ""},
		{"GET", "/keys?from=c", "", "", 200, `{"revision":2,"items":[{"key":"Yw==","value":"/w==","create_revision":2,"mod_revision":2,"version":1,"lease":"","encoding":"base64"}]}`, ""},
		{"GET", "/keys?from=c&keys_only=true", "", "", 200, `{"revision":2,"items":[{"key":"c","create_revision":2,"mod_revision":2,"version":1,"lease":""}]}`, ""},
		{"GET", "/keys?from=c&rev=1", "", "", 200, `{"revision":1,"items":[]}`, ""},
		{"GET", "/keys?count_only", "", "", 200, `{"revision":2,"items":[],"count":4}`, ""},
		{"GET", "/keys?count_only=1&rev=1&prefix=b", "", "", 200, `{"revision":1,"items":[],"count":2}`, ""},
		{"GET", "/keys?from=c&to=a", "", "", 200, `{"revision":2,"items":[]}`, ""},
		{"DELETE", "/keys?from=c&to=a", "", "", 200, `{"revision":2,"deleted":0}`, ""},
		{"DELETE", "/keys?prefix=b", "", "", 200, `{"revision":3,"deleted":2}`, ""},
		{"DELETE", "/keys?from=&to=", "", "", 400, api.CodeInvalidParameter, ""},
		{"DELETE", "/keys?from=&to=&all=false", "", "", 400, api.CodeInvalidParameter, ""},
		{"DELETE", "/keys?prefix=a&all", "", "", 400, api.CodeInvalidParameter, ""},
		{"DELETE", "/history?from=&to=", "", "", 400, api.CodeInvalidParameter, ""},
		{"POST", "/revert?from=&to=", "", `{"to_revision":0}`, 400, api.CodeInvalidParameter, ""},
		{"DELETE", "/keys?from=&to=&all", "", "", 200, `{"revision":4,"deleted":2}`, ""},
		{"GET", "/keys?count_only&rev=2", "", "", 200, `{"revision":2,"items":[],"count":4}`, ""},
	})
}

// The newest keys are listed without reading the older ones.
func TestNewestKeys(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{})
	for _, key := range []string{"q/9", "q/10", "other", "q/11"} {
		send(h, "PUT", "/key/"+key, "", "v")
	}
	item := func(key string, revision int) string {
		return fmt.Sprintf(`{"key":%q,"create_revision":%d,"mod_revision":%[2]d,"version":1,"lease":""}`, key, revision)
	}
	for query, want := range map[string]string{
		"newest_before=5&keys_only":         item("q/11", 4),
		"newest_before=4&keys_only&limit=2": item("q/10", 2) + "," + item("q/9", 1),
		"newest_before=1&keys_only":         "",
	} {
		run(t, h, []step{{"GET", "/keys?prefix=q/&" + query, "", "", 200, `{"revision":4,"items":[` + want + `]}`, ""}})
	}
	for query, code := range map[string]string{
		"newest_before=0&keys_only":               api.CodeInvalidParameter,
		"newest_before=5":                         api.CodeInvalidParameter,
		"newest_before=5&keys_only&count_only":    api.CodeInvalidParameter,
		"newest_before=5&keys_only&limit=11":      api.CodeInvalidParameter,
		"newest_before=5&keys_only&cursor=AQEBYQ": api.CodeInvalidParameter,
		"newest_before=5&keys_only&rev=9":         api.CodeFutureRevision,
	} {
		run(t, h, []step{{"GET", "/keys?" + query, "", "", 400, code, ""}})
	}
}

// The pages of a listing show one revision, whatever is written meanwhile.
func TestPages(t *testing.T) {
	n := newStateNode()
	h := newHandler(n, testOptions{})
	var want []string
	for i := range 25 {
		want = append(want, fmt.Sprintf("k/%02d\xff", i))
		send(h, "PUT", "/key/"+url.PathEscape(want[i]), "", "v")
	}
	var got []string
	for target := "/keys?prefix=k%2F&limit=4"; target != ""; {
		w := call(h, "GET", target, "")
		var page api.Keys
		if err := json.Unmarshal(w.Body.Bytes(), &page); err != nil || w.Code != 200 || page.Revision != 25 || len(page.Items) > 4 {
			t.Fatalf("%s: %d %s, %v", target, w.Code, w.Body, err)
		}
		for _, kv := range page.Items {
			got = append(got, kv.Key)
		}
		send(h, "DELETE", "/keys?prefix=k%2F2", "", "")
		send(h, "PUT", "/key/k/00", "", "new")
		if target = ""; page.Cursor != "" {
			target = "/keys?limit=4&cursor=" + page.Cursor
		}
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A page of large values ends early, and the next one continues from there.
func TestPageOfLargeValues(t *testing.T) {
	half := bytes.Repeat([]byte("\xff"), maxPageBytes/2)
	page := fsm.Page{Revision: 3, Items: []fsm.KeyValue{{Key: "a", Value: fsm.ValueOf(half)}, {Key: "b", Value: fsm.ValueOf(half)}, {Key: "c", Value: fsm.ValueOf(half)}}}
	b, _ := appendPage(nil, page, fsm.Query{To: "d"})
	if want := `],"cursor":"` + (cursor{3, fsm.Range{From: "c", To: "d"}}).String() + "\"}\n"; !bytes.HasSuffix(b, []byte(want)) {
		t.Errorf("it ends with %q, want %q", b[len(b)-60:], want)
	}
}

func TestCompactedRevision(t *testing.T) {
	n := newStateNode()
	h := newHandler(n, testOptions{})
	one := uint64(1)
	n.state.Apply(1, 7, []*pbCommand{command.Configure(&pbSettings{HistoryRevisions: &one})})
	for range 200 {
		send(h, "PUT", "/key/a", "", "1")
	}
	for _, target := range []string{"/key/a?rev=1", "/keys?rev=1", "/keys?rev=1&count_only", "/keys?cursor=" + cursor{1, fsm.Range{From: "a"}}.String()} {
		w := call(h, "GET", target, "")
		if p := wantProblem(t, w.Code, w.Header(), w.Body.String(), 410, api.CodeCompacted); p.OldestRevision < 2 {
			t.Errorf("%s: oldest revision %d", target, p.OldestRevision)
		}
	}
}

func TestBadListings(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{})
	cursorOfB := cursor{1, fsm.Range{From: "b/2", To: "b0"}}.String()
	send(h, "PUT", "/key/b/1", "", "1")
	if w := call(h, "GET", "/keys?prefix=b/&rev=1&cursor="+cursorOfB, ""); w.Code != 200 {
		t.Errorf("a cursor with its own range: %d %s", w.Code, w.Body)
	}
	for target, code := range map[string]string{
		"/keys?limit=0":                        api.CodeInvalidParameter,
		"/keys?limit=-1":                       api.CodeInvalidParameter,
		"/keys?limit=10001":                    api.CodeInvalidParameter,
		"/keys?limit=x":                        api.CodeInvalidParameter,
		"/keys?limit=1&limit=2":                api.CodeInvalidParameter,
		"/keys?keys_only=maybe":                api.CodeInvalidParameter,
		"/keys?prefix=a&from=a":                api.CodeInvalidParameter,
		"/keys?rev=-1":                         api.CodeInvalidParameter,
		"/keys?rev=9":                          api.CodeFutureRevision,
		"/keys?count_only&rev=9":               api.CodeFutureRevision,
		"/keys?max_stale=1":                    api.CodeInvalidParameter,
		"/keys?consistency=strict":             api.CodeUnsupportedConsistency,
		"/keys?sort=key":                       api.CodeUnsupportedParameter,
		"/keys?cursor=":                        api.CodeInvalidCursor,
		"/keys?cursor=AAAA":                    api.CodeInvalidCursor,
		"/keys?cursor=*":                       api.CodeInvalidCursor,
		"/keys?cursor=AQ":                      api.CodeInvalidCursor,
		"/keys?cursor=AQEBYQ%3D%3D":            api.CodeInvalidCursor,
		"/keys?prefix=c&cursor=" + cursorOfB:   api.CodeInvalidCursor,
		"/keys?from=b&cursor=" + cursorOfB:     api.CodeInvalidCursor,
		"/keys?rev=2&cursor=" + cursorOfB:      api.CodeInvalidCursor,
		"/keys?count_only&cursor=" + cursorOfB: api.CodeInvalidParameter,
	} {
		run(t, h, []step{{"GET", target, "", "", 400, code, ""}})
	}
	for _, query := range []string{"", "?prefix=", "?from=a", "?to=a", "?prefix=a&from=a&to=b", "?prefix=a&prefix=b"} {
		run(t, h, []step{{"DELETE", "/keys" + query, "", "", 400, api.CodeInvalidParameter, ""}})
	}
	run(t, h, []step{
		{"DELETE", "/keys?prefix=a&limit=1", "", "", 400, api.CodeUnsupportedParameter, ""},
		{"POST", "/keys", "", "", 405, api.CodeMethodNotAllowed, ""},
	})
}

func FuzzListing(f *testing.F) {
	for _, q := range []string{"", "prefix=a&limit=2", "from=%ff&to=b&keys_only", "cursor=" + cursor{3, fsm.Range{From: "a", To: "b"}}.String(), "count_only=1&rev=3", "newest_before=9&keys_only"} {
		f.Add(q)
	}
	f.Fuzz(func(t *testing.T, query string) {
		if _, err := url.ParseQuery(query); err != nil {
			t.Skip()
		}
		q, err := parseListing(query)
		if err != nil {
			if status := asFailure(err).status; status != 400 {
				t.Fatalf("%q: %d %v", query, status, err)
			}
			return
		}
		if again, err := parseCursor(cursor{q.Revision, fsm.Range{From: q.From + "x", To: q.To}}.String()); err != nil || again.rest.To != q.To || again.revision != q.Revision {
			t.Fatalf("%q: its cursor does not come back: %+v, %v", query, again, err)
		}
	})
}

// listFolder lists a folder, page by page. Folders are shown in brackets.
func listFolder(t *testing.T, h *Handler, query string) (names []string) {
	t.Helper()
	for cursor := ""; ; {
		w := call(h, "GET", "/keys?keys_only&"+query+cursor, "")
		var page api.Keys
		if err := json.Unmarshal(w.Body.Bytes(), &page); err != nil || w.Code != 200 {
			t.Fatalf("%s: %d %s, %v", query, w.Code, w.Body, err)
		}
		for _, kv := range page.Items {
			if kv.Version == 0 {
				kv.Key = "[" + kv.Key + "]"
			}
			names = append(names, kv.Key)
		}
		if page.Cursor == "" {
			return names
		}
		if len(page.Items) == 0 {
			t.Fatalf("%s: an empty page, and others after it", query)
		}
		cursor = "&cursor=" + page.Cursor
	}
}

func TestFolders(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{})
	for _, key := range []string{"a", "a/1", "a/2/x", "a/2/y", "a/3", "a/4", "a/5", "a/6/", "a0", "b//c", "b/d", "gone/1", "\xff/1", "\xff/2"} {
		send(h, "PUT", "/key/"+url.PathEscape(key), "", "v")
	}
	send(h, "DELETE", "/key/gone/1", "", "")
	for query, want := range map[string]string{
		"prefix=&delimiter=/":            "a [a/] a0 [b/] [\xff/]",
		"prefix=a/&delimiter=/":          "a/1 [a/2/] a/3 a/4 a/5 [a/6/]",
		"prefix=a&delimiter=/":           "a [a/] a0",
		"prefix=a/6/&delimiter=/":        "a/6/",
		"prefix=b/&delimiter=/":          "[b//] b/d",
		"prefix=%FF&delimiter=/":         "[\xff/]",
		"prefix=&delimiter=/2/":          "a a/1 [a/2/] a/3 a/4 a/5 a/6/ a0 b//c b/d \xff/1 \xff/2",
		"prefix=none/&delimiter=/":       "",
		"prefix=gone&delimiter=/&rev=14": "[gone/]",
	} {
		for _, limit := range []string{"", "&limit=1", "&limit=2", "&limit=3"} {
			if got := listFolder(t, h, query+limit); strings.Join(got, " ") != want {
				t.Errorf("%s: got %q, want %q", query+limit, got, want)
			}
		}
	}
	for _, query := range []string{"prefix=&delimiter=&keys_only", "delimiter=/&keys_only", "prefix=&delimiter=/", "prefix=&delimiter=/&keys_only&count_only", "prefix=&delimiter=/&keys_only&newest_before=2"} {
		run(t, h, []step{{"GET", "/keys?" + query, "", "", 400, api.CodeInvalidParameter, ""}})
	}
}

// busyNode has keys written while a listing is read, and a history of one revision.
type busyNode struct {
	keepingNode
	reads, writes *int
}

func (n busyNode) State() *fsm.State {
	if *n.reads++; *n.reads > 2 && *n.writes > 0 { // after the listing has its revision
		*n.writes--
		n.write("new")
	}
	return n.keepingNode.State()
}

func TestFoldersWhileKeysAreWritten(t *testing.T) {
	writes := 0
	n := busyNode{newKeepingNode("n1"), new(int), &writes}
	h := newHandler(n, testOptions{})
	defer h.stop()
	send(h, "PUT", "/key/a/1", "", "")
	n.write("old")
	*n.reads, writes = 0, 3
	want := strings.Fields("0 1 2 3 4 5 6 7 8 9 [a/]")
	if got := listFolder(t, h, "prefix=&delimiter=/"); !slices.Equal(got, want) || writes != 0 {
		t.Errorf("got %q, want %q; %d writes are left", got, want, writes)
	}
}

// keepingNode has a history of one revision.
type keepingNode struct{ stateNode }

func newKeepingNode(id string) keepingNode {
	n, one := keepingNode{stateNode{newFake(id)}}, uint64(1)
	n.state.Apply(1, 7, []*pbCommand{command.Configure(&pbSettings{HistoryRevisions: &one})})
	return n
}

// write changes every key.
func (n keepingNode) write(value string) {
	for i := range 10 {
		n.state.Apply(1, 7, []*pbCommand{command.Write(command.Put(fmt.Append(nil, i), []byte(value)))})
	}
}

// A listing keeps its revision, however short the history is, as long as its reader asks for
// a page now and then.
func TestListingKeepsItsRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newKeepingNode("n1")
		h := newHandler(n, testOptions{})
		defer h.stop()
		n.write("old")
		page := func(cursor string) (next string, values string) {
			t.Helper()
			w := call(h, "GET", "/keys?limit=3"+cursor, "")
			var page api.Keys
			if err := json.Unmarshal(w.Body.Bytes(), &page); err != nil || w.Code != 200 || page.Revision != 10 {
				t.Fatalf("got %d %s, %v", w.Code, w.Body, err)
			}
			for _, kv := range page.Items {
				values += kv.Key + string(kv.Value)
			}
			return "&cursor=" + page.Cursor, values
		}
		first, _ := page("")
		next, want := first, "3old4old5old"
		for range 3 {
			n.write("new")
			time.Sleep(listingIdleTimeout - time.Second)
			if _, got := page(first); got != want {
				t.Fatalf("the second page has %s, want %s", got, want)
			}
		}
		for range 3 {
			next, _ = page(next)
		}
		if next != "&cursor=" {
			t.Fatalf("the last page has the cursor %s", next)
		}
		if _, got := page(first); got != want { // another listing
			t.Fatalf("the second page has %s, want %s", got, want)
		}
		time.Sleep(listingIdleTimeout + time.Second)
		w := call(h, "GET", "/keys?limit=3"+first, "")
		wantProblem(t, w.Code, w.Header(), w.Body.String(), 410, api.CodeCompacted)
	})
}

// The revision of a finished listing is released soon.
func TestFinishedListingReleasesRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newKeepingNode("n1")
		h := newHandler(n, testOptions{})
		defer h.stop()
		n.write("old")
		w := call(h, "GET", "/keys?limit=9", "")
		var page api.Keys
		if err := json.Unmarshal(w.Body.Bytes(), &page); err != nil {
			t.Fatal(err)
		}
		n.write("new")
		read := func() int { return call(h, "GET", "/keys?cursor="+page.Cursor, "").Code }
		if got := read(); got != 200 {
			t.Fatalf("the last page gave %d", got)
		}
		time.Sleep(listingLinger + time.Second)
		if got := read(); got != 410 {
			t.Errorf("after the listing has ended, its last page gave %d, want 410", got)
		}
	})
}

// A node that did not serve the first page fetches later pages from the one that did.
func TestListingContinuesAtAnotherNode(t *testing.T) {
	one, other := newKeepingNode("n1"), newKeepingNode("n2")
	began, goesOn := serve(t, one, testOptions{}), serve(t, other, testOptions{})
	one.write("old")
	other.write("old")
	_, body := callServer(t, "GET", began.URL+"/keys?limit=3", "")
	var page api.Keys
	if err := json.Unmarshal([]byte(body), &page); err != nil || page.Cursor == "" {
		t.Fatalf("got %s, %v", body, err)
	}
	one.write("new")
	other.write("new")
	target := goesOn.URL + "/keys?consistency=linearizable&min_revision=5&limit=1&cursor=" + page.Cursor
	resp, body := callServer(t, "GET", target, "")
	wantProblem(t, resp.StatusCode, resp.Header, body, 410, api.CodeCompacted) // it knows no other member
	dead := node.Member{ID: "n0", HTTPAddr: "127.0.0.1:1"}
	other.members = []node.Member{dead, {ID: "n2", HTTPAddr: addr(goesOn)}, {Peer: *at("n1", began)}}
	resp, body = callServer(t, "GET", target, "")
	want := fmt.Sprintf(`{"revision":10,"items":[{"key":"3","value":"old","create_revision":4,"mod_revision":4,"version":1,"lease":""}],"cursor":%q}`+"\n",
		cursor{10, fsm.Range{From: "4"}}.String())
	if resp.StatusCode != http.StatusOK || body != want || resp.Header.Get(api.HeaderNode) != "n1" || resp.Header.Get(api.HeaderRevision) != "10" {
		t.Errorf("got %d %s %v, want %s", resp.StatusCode, body, resp.Header, want)
	}
}

func TestSilentMembersDoNotDelayListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, other := newKeepingNode("n1"), newKeepingNode("n2")
		one.write("old")
		other.write("old")
		other.write("new")
		for _, id := range []string{"old1", "old2", "old3", "n1", "spare"} {
			other.members = append(other.members, node.Member{ID: id, HTTPAddr: id + ":80"})
		}
		keeper := serveInBubble(t, newHandler(one, testOptions{}))
		h := newHandler(other, testOptions{Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			switch addr {
			case "n1:80":
				return keeper.dial(ctx, network, addr)
			case "spare:80":
				t.Error("a member was asked after another had answered")
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}})
		defer h.stop()
		began := time.Now()
		w := call(h, "GET", "/keys?cursor="+cursor{10, fsm.Range{From: "4"}}.String(), "")
		if took := time.Since(began); w.Code != http.StatusOK || took > time.Second {
			t.Errorf("got %d %s after %v of virtual time, want 200 within a second", w.Code, w.Body, took)
		}
	})
}

func TestFullPageFitsItsBuffer(t *testing.T) {
	for _, size := range []int{1000, 33_000, 1 << 20} {
		kv := fsm.KeyValue{Key: "k", Value: fsm.ValueOf(bytes.Repeat([]byte{0xff}, size))}
		page := fsm.Page{Items: slices.Repeat([]fsm.KeyValue{kv}, 10_000)}
		if text, _ := appendPage(nil, page, fsm.Query{}); len(text) > sizeOf(page, fsm.Query{}) {
			t.Errorf("values of %d bytes: got %d bytes, want at most the estimate of %d", size, len(text), sizeOf(page, fsm.Query{}))
		}
	}
}
