package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/feedtest"
	"github.com/forkbikash/keyval/core/node"
)

func (f *fakeNode) News() <-chan struct{} { return nil }
func (f *fakeNode) Revision() uint64      { return f.state.Revision() }

func (f *fakeNode) Events(r fsm.Range, after fsm.Position, limit int) ([]fsm.Event, fsm.Position, error) {
	return f.state.Events(r, after, limit)
}

// fedNode is a node whose state can be watched.
type fedNode struct {
	deeper
	*feedtest.Feed // its methods win
	cutOff         atomic.Bool
}

func (n *fedNode) CheckLeader() error {
	if n.cutOff.Load() {
		return node.ErrNoLeader
	}
	return nil
}

type deeper struct{ *fakeNode }

func newFed() *fedNode { return &fedNode{deeper: deeper{newFake("n1")}, Feed: feedtest.New()} }

// watched is a server in a bubble of virtual time.
type watched struct {
	*fedNode
	handler *Handler
	server  *http.Server
	listen  *pipeListener
	client  *http.Client
	shared  bool // the client's watches share a stream
}

// watchBubble runs a test with GET /watch, and again with watches that share a stream.
func watchBubble(t *testing.T, o testOptions, test func(t *testing.T, s *watched)) {
	t.Run("lone", func(t *testing.T) { serveBubble(t, o, test) })
	t.Run("shared", func(t *testing.T) {
		serveBubble(t, o, func(t *testing.T, s *watched) {
			streams := &sharing{RoundTripper: s.client.Transport}
			defer streams.close()
			s.client.Transport, s.shared = streams, true
			test(t, s)
		})
	})
}

func serveBubble(t *testing.T, o testOptions, test func(t *testing.T, s *watched)) {
	synctest.Test(t, func(t *testing.T) {
		o.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
		n := newFed()
		s := &watched{fedNode: n, handler: newHandler(n, o), listen: newPipeListener()}
		s.server = NewServer(s.handler, o.Options)
		s.server.RegisterOnShutdown(s.handler.EndStreams)
		dial := func(context.Context, string, string) (net.Conn, error) { return s.listen.dial(), nil }
		transport := &http.Transport{DialContext: dial, DisableKeepAlives: true}
		s.client = &http.Client{Transport: transport}
		var serving sync.WaitGroup
		serving.Go(func() { _ = s.server.Serve(s.listen) })
		defer func() {
			s.handler.stop()
			_ = s.server.Close()
			serving.Wait()
			time.Sleep(time.Second) // net/http lingers after a request whose body was cut off
		}()
		test(t, s)
	})
}

// message is a Server-Sent Event.
type message struct{ id, event, data string }

// events reads a stream.
type events struct {
	t    *testing.T
	body io.ReadCloser
	text *bufio.Reader
}

func (s *watched) watch(t *testing.T, query, lastEventID string) events {
	t.Helper()
	if lastEventID == "" {
		return s.watchAs(t, query, "")
	}
	return s.watchAs(t, query, "Last-Event-ID: "+lastEventID)
}

// watchAs has headers, one a line.
func (s *watched) watchAs(t *testing.T, query, headers string) events {
	t.Helper()
	r, err := http.NewRequest(http.MethodGet, "http://n1/watch?"+query, nil)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(headers) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		r.Header.Set(name, value)
	}
	resp, err := s.client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "text/event-stream" {
		body, _ := io.ReadAll(resp.Body)
		t.Fatalf("GET /watch?%s: got %s %s", query, resp.Status, body)
	}
	return events{t, resp.Body, bufio.NewReader(resp.Body)}
}

// wantRefusal checks that a watch is refused with a status.
func (s *watched) wantRefusal(t *testing.T, query string, status int, code string) api.Problem {
	t.Helper()
	resp, err := s.client.Get("http://n1/watch?" + query)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	if resp.StatusCode == http.StatusOK {
		t.Fatalf("GET /watch?%s is served, want %d", query, status)
	}
	body, _ := io.ReadAll(resp.Body)
	return wantProblem(t, resp.StatusCode, resp.Header, string(body), status, code)
}

// next reads one event, parsed as the standard specifies.
func (e events) next() (m message, err error) {
	for {
		line, err := e.text.ReadString('\n')
		if err != nil {
			return m, err
		}
		field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		switch field {
		case "id":
			m.id = value
		case "event":
			m.event = value
		case "data":
			m.data = value
		case "retry":
		case "":
			return m, nil
		default:
			e.t.Errorf("unexpected line %q", line)
		}
	}
}

func (e events) want(want ...message) {
	e.t.Helper()
	for _, w := range want {
		if got, err := e.next(); err != nil || got != w {
			e.t.Fatalf("got %+v, %v\nwant %+v", got, err, w)
		}
	}
}

func progress(id string, revision uint64) message {
	return message{id, "progress", fmt.Sprintf(`{"revision":%d,"cluster_id":"c1"}`, revision)}
}

// A client that loses its connection after any event, or between polls, resumes with the next one.
func TestWatchResumesAtEveryEvent(t *testing.T) {
	watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		write := []*commandpb.Command{
			command.Write(command.Put([]byte("a/1"), []byte("1")), command.Put([]byte("b"), nil), command.Put([]byte("a/2"), []byte("<\n>"))),
			command.Write(command.Put([]byte("a"), []byte("\xff"))),
			command.Write(command.Put([]byte("a/2"), []byte("2")), command.Delete([]byte("a/1")), command.Put([]byte("c"), []byte("3"))),
			command.Write(command.Delete([]byte("a"))),
		}
		for _, c := range write {
			s.Apply(t, c)
		}
		all := []message{
			{"1.1", "put", `{"type":"put","id":"1.1","key":"a/1","value":"1","create_revision":1,"mod_revision":1,"version":1,"lease":""}`},
			{"1", "put", `{"type":"put","id":"1","key":"a/2","value":"<\n>","create_revision":1,"mod_revision":1,"version":1,"lease":""}`},
			{"2", "put", `{"type":"put","id":"2","key":"YQ==","value":"/w==","create_revision":2,"mod_revision":2,"version":1,"lease":"","encoding":"base64"}`},
			{"3.1", "put", `{"type":"put","id":"3.1","key":"a/2","value":"2","create_revision":1,"mod_revision":3,"version":2,"lease":""}`},
			{"3", "delete", `{"type":"delete","id":"3","key":"a/1","create_revision":0,"mod_revision":3,"version":0,"lease":""}`},
			{"4", "delete", `{"type":"delete","id":"4","key":"a","create_revision":0,"mod_revision":4,"version":0,"lease":""}`},
		}
		for i := range len(all) + 1 {
			after, seen := "0", uint64(0)
			if i > 0 {
				after = all[i-1].id
				p, _ := parsePosition(after)
				if seen = p.Revision; p.N > 0 {
					seen--
				}
			}
			for query, lastEventID := range map[string]string{"prefix=a&since=" + after: "", "from=a&to=b&since=0": after} {
				stream := s.watch(t, query, lastEventID)
				stream.want(progress(after, seen))
				stream.want(all[i:]...)
				stream.want(progress("4", 4)) // and nothing twice
				_ = stream.body.Close()
			}
			var polled api.Events
			resp, err := s.client.Get("http://n1/watch?prefix=a&wait=1m&since=" + after)
			if err != nil {
				t.Fatal(err)
			}
			if err := json.NewDecoder(resp.Body).Decode(&polled); err != nil || len(polled.Events) != len(all)-i || polled.Next != "4" || polled.Revision != 4 {
				t.Errorf("a poll since %s: got %+v, %v", after, polled, err)
			}
			_ = resp.Body.Close()
			for j, e := range polled.Events {
				if data, err := e.MarshalJSON(); err != nil || string(data) != all[i+j].data {
					t.Errorf("a poll since %s: got %s, %v, want %s", after, data, err, all[i+j].data)
				}
			}
		}
	})
}

// A watch of unchanged keys survives the compaction of other keys' history, however short it is,
// even if the hub has no time to scan in between.
func TestQuietWatchOutlivesHistory(t *testing.T) {
	for name, settings := range map[string]*commandpb.Settings{
		"revisions": {HistoryRevisions: proto.Uint64(10)},
		"bytes":     {HistoryBytes: proto.Uint64(1000)},
	} {
		for _, query := range []string{"key=quiet", "prefix=q", "from=p&to=r"} {
			t.Run(name+" "+query, func(t *testing.T) {
				watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
					s.Apply(t, command.Configure(settings))
					busy, stream := s.watch(t, "prefix=other", ""), s.watch(t, query, "")
					stream.want(progress("0", 0))
					for i := range 5 {
						for range 99 {
							s.Put(t, "other")
						}
						s.Put(t, "quiet")
						if m, err := stream.next(); err != nil || m.id != fmt.Sprint(100*(i+1)) || m.event != "put" {
							t.Fatalf("got %+v, %v", m, err)
						}
					}
					_, _ = stream.body.Close(), busy.body.Close()
				})
			})
		}
	}
}

// A watch whose client reads slowly survives the compaction of other keys' history.
func TestSlowWatchOutlivesHistoryOfOthers(t *testing.T) {
	watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		s.SetHistoryRevisions(t, 5)
		stream := s.watch(t, "prefix=q", "")
		stream.want(progress("0", 0))
		s.Apply(t, command.Write(command.Put([]byte("q1"), make([]byte, 100<<10)))) // more than is sent before it reads
		synctest.Wait()
		for range 99 {
			s.Put(t, "other")
		}
		s.Put(t, "q2")
		synctest.Wait()
		for _, want := range []string{"1", "101"} {
			if m, err := stream.next(); err != nil || m.id != want || m.event != "put" {
				t.Fatalf("got %.100s, %v, want %s", m, err, want)
			}
		}
		_ = stream.body.Close()
	})
}

// lateNode writes other keys whenever changes were read.
type lateNode struct {
	*fedNode
	t *testing.T
}

func (n lateNode) Events(r fsm.Range, after fsm.Position, limit int) ([]fsm.Event, fsm.Position, error) {
	defer func() {
		for range 20 {
			n.Put(n.t, "other")
		}
	}()
	return n.fedNode.Events(r, after, limit)
}

// A watch may begin where the history is just about to end.
func TestWatchStartsAtOldestRevision(t *testing.T) {
	watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		s.SetHistoryRevisions(t, 10)
		h := newHandler(lateNode{s.fedNode, t}, testOptions{})
		defer h.stop()
		s.server.Handler = h
		for _, want := range [][]string{nil, {"put"}} {
			synctest.Wait() // until the watch before has ended, whose reads write too
			since := s.Revision()
			for range want {
				s.Put(t, "q")
			}
			stream := s.watch(t, fmt.Sprint("prefix=q&since=", since), "")
			for _, event := range slices.Concat([]string{"progress"}, want, []string{"progress"}) {
				if m, err := stream.next(); err != nil || m.event != event {
					t.Fatalf("since %d: got %+v, %v, want %s", since, m, err, event)
				}
			}
			_ = stream.body.Close()
		}
	})
}

func TestWatchOfLostHistory(t *testing.T) {
	watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		s.SetHistoryRevisions(t, 10)
		stream := s.watch(t, "prefix=", "")
		stream.want(progress("0", 0))
		ahead := newFed()
		ahead.SetHistoryRevisions(t, 10)
		for range 50 {
			ahead.Put(t, "a")
		}
		s.Replace(ahead.State()) // a leader's snapshot
		m, err := stream.next()
		var p api.Problem
		if json.Unmarshal([]byte(m.data), &p) != nil || err != nil || m.event != "error" || p.Status != 410 || p.Code != api.CodeCompacted || p.OldestRevision != 40 {
			t.Errorf("got %+v, %v", m, err)
		}
		if m, err := stream.next(); !errors.Is(err, io.EOF) {
			t.Errorf("after it: got %+v, %v, want its end", m, err)
		}
		for _, how := range []string{"", "&wait=1s"} {
			p := s.wantRefusal(t, "prefix=&since=39"+how, 410, api.CodeCompacted)
			if p.OldestRevision != 40 {
				t.Errorf("the oldest revision: got %d, want 40", p.OldestRevision)
			}
		}
		stream = s.watch(t, "prefix=&since=40", "")
		stream.want(progress("40", 40))
		if m, err := stream.next(); m.id != "41" {
			t.Errorf("got %+v, %v", m, err)
		}
		_ = stream.body.Close()
	})
}

// A client that does not read is disconnected, and delays no other.
func TestSlowWatch(t *testing.T) {
	watchBubble(t, testOptions{MaxWatches: 2}, func(t *testing.T, s *watched) {
		slow, quick := s.watch(t, "key=a", ""), s.watch(t, "key=a", "")
		s.wantRefusal(t, "key=a", 503, api.CodeTooManyWatches)
		quick.want(progress("0", 0))
		began := time.Now()
		for i := range 50 {
			s.Apply(t, command.Write(command.Put([]byte("a"), bytes.Repeat([]byte("v"), 100<<10))))
			if m, err := quick.next(); err != nil || m.id != fmt.Sprint(i+1) {
				t.Fatalf("got %s, %v", m.id, err)
			}
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the quick one had to wait for %v", took)
		}
		if now := s.handler.Activity(); now.Watches != 2 || now.WatchesBehind < 5 {
			t.Errorf("the slow one is behind, and there is %+v", now)
		}
		for range roomTimeout/progressEvery + 2 {
			quick.want(progress("50", 50))
		}
		if now := s.handler.Activity(); now.Watches != 1 || now.WatchesBehind != 0 {
			t.Errorf("the quick one goes on alone, and there is %+v", now)
		}
		buffered := 0 // a pipe has no buffer
		if s.shared {
			buffered = 41 // the client holds 4 MiB, so the last is truncated
		}
		if rest, _ := io.ReadAll(slow.text); strings.Count(string(rest), "event: put") != buffered || strings.Contains(string(rest), "event: error") {
			t.Errorf("it was sent %d bytes, want %d events", len(rest), buffered)
		}
		_, _ = slow.body.Close(), quick.body.Close()
	})
}

// Each watch counts once toward the client's limits, and a refused or ended one holds no slot.
func TestWatchesAreLimited(t *testing.T) {
	watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		s.limits.RequestsAtOnce = 2
		s.wantRefusal(t, "key=", 400, api.CodeEmptyKey)
		first, second := s.watch(t, "key=a", ""), s.watch(t, "key=b", "")
		s.wantRefusal(t, "key=c", 429, api.CodeTooManyRequests)
		if w := call(s.handler, "GET", "/status", ""); w.Code != 200 {
			t.Errorf("a call got %d %s, want it served", w.Code, w.Body)
		}
		_ = first.body.Close()
		time.Sleep(progressEvery)
		_, _ = s.watch(t, "key=c", "").body.Close(), second.body.Close()
	})
	watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		s.limits.RequestsPerSecond = 1
		defer s.watch(t, "key=a", "").body.Close() //nolint:errcheck // it was only read
		s.wantRefusal(t, "key=b", 429, api.CodeTooManyRequests)
	})
}

// A server that shuts down does not wait for watches, and says why they end.
func TestShutdownEndsWatches(t *testing.T) {
	watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		stream := s.watch(t, "prefix=a", "")
		stream.want(progress("0", 0))
		polled := make(chan string, 1)
		go func() {
			resp, err := s.client.Get("http://n1/watch?prefix=a&wait=5m")
			if err != nil {
				polled <- err.Error()
				return
			}
			body, _ := io.ReadAll(resp.Body)
			polled <- string(body)
		}()
		synctest.Wait()
		began := time.Now()
		down := make(chan error, 1)
		go func() { down <- s.server.Shutdown(t.Context()) }()
		if m, err := stream.next(); err != nil || m.event != "error" || !strings.Contains(m.data, api.CodeShuttingDown) {
			t.Errorf("got %+v, %v", m, err)
		}
		if m, err := stream.next(); !errors.Is(err, io.EOF) {
			t.Errorf("after it: got %+v, %v, want its end", m, err)
		}
		if got, want := <-polled, `{"revision":0,"events":[],"next":"0"}`+"\n"; got != want {
			t.Errorf("the poll: got %s, want %s", got, want)
		}
		if err := <-down; err != nil || time.Since(began) > 2*time.Second {
			t.Errorf("Shutdown took %v: %v", time.Since(began), err)
		}
		w := call(s.handler, "GET", "/watch?prefix=a", "")
		wantProblem(t, w.Code, w.Header(), w.Body.String(), 503, api.CodeShuttingDown)
	})
}

func TestLeaderlessNodeEndsWatches(t *testing.T) {
	watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		stream := s.watch(t, "prefix=a", "")
		stream.want(progress("0", 0))
		time.AfterFunc(time.Second, func() { s.cutOff.Store(true) })
		w := call(s.handler, "GET", "/watch?prefix=a&wait=5m", "")
		wantProblem(t, w.Code, w.Header(), w.Body.String(), 503, api.CodeNoLeader)
		if m, err := stream.next(); err != nil || m.event != "error" || !strings.Contains(m.data, api.CodeNoLeader) {
			t.Errorf("got %+v, %v, want the error %s", m, err, api.CodeNoLeader)
		}
		s.wantRefusal(t, "prefix=a", 503, api.CodeNoLeader)

		s.cutOff.Store(false)
		again := s.watch(t, "prefix=a", "")
		again.want(progress("0", 0))
		_, _ = stream.body.Close(), again.body.Close()
	})
}

func TestBadWatches(t *testing.T) { watchBubble(t, testOptions{}, testBadWatches) }

func testBadWatches(t *testing.T, s *watched) {
	for query, want := range map[string]string{
		"":                                 api.CodeInvalidParameter,
		"since=1":                          api.CodeInvalidParameter,
		"key=a&prefix=b":                   api.CodeInvalidParameter,
		"prefix=a&to=b":                    api.CodeInvalidParameter,
		"key=a&key=b":                      api.CodeInvalidParameter,
		"key=":                             api.CodeEmptyKey,
		"key=a&since=":                     api.CodeInvalidParameter,
		"key=a&since=-1":                   api.CodeInvalidParameter,
		"key=a&since=1.0":                  api.CodeInvalidParameter,
		"key=a&since=1.-1":                 api.CodeInvalidParameter,
		"key=a&since=1.2.3":                api.CodeInvalidParameter,
		"key=a&since=99999999999999999999": api.CodeInvalidParameter,
		"key=a&wait=30":                    api.CodeInvalidParameter,
		"key=a&wait=-1s":                   api.CodeInvalidParameter,
		"key=a&wait=1h":                    api.CodeInvalidParameter,
		"key=a&timeout=1s":                 api.CodeUnsupportedParameter,
	} {
		s.wantRefusal(t, query, 400, want)
	}
	if w := call(s.handler, "HEAD", "/watch?key=a", ""); w.Code != 200 || w.Body.Len() != 0 {
		t.Errorf("HEAD: got %d %s", w.Code, w.Body)
	}
}

func FuzzPosition(f *testing.F) {
	for _, s := range []string{"0", "12", "12.3", "1.", ".1", "+1", "1.+1", "01"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		p, ok := parsePosition(s)
		if again, still := parsePosition(formatPosition(p)); ok && (!still || again != p) {
			t.Errorf("%q is %+v, which is written as %s", s, p, formatPosition(p))
		}
	})
}

// The deletion of many keys is one revision, of which a watch sees each key in order, also
// if it begins in the middle. A watch of other keys has nothing to read.
func TestWatchSeesEachOfManyDeletedKeys(t *testing.T) {
	const n = 5000
	watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		keys := make([]string, n)
		for i := range keys {
			keys[i] = fmt.Sprintf("many/%04d", i)
		}
		s.Put(t, append(keys, "other")...)
		all, quiet := s.watch(t, "prefix=many/", ""), s.watch(t, "key=many/", "")
		single := s.watch(t, "key=many/4321", "")
		for _, e := range []events{all, quiet, single} {
			defer e.body.Close() //nolint:errcheck // it was only read
			e.want(progress("1", 1))
		}
		synctest.Wait()
		s.Apply(t, command.Write(command.DeleteRange([]byte("many/"), []byte("many0"))))
		wantDeleted := func(e events, first int) {
			t.Helper()
			for i := first; i <= n; i++ {
				id := fmt.Sprintf("2.%d", i)
				if i == n {
					id = "2"
				}
				e.want(deletion(id, keys[i-1], 2))
			}
		}
		wantDeleted(all, 1)
		within := s.watch(t, "prefix=many/", "2.1234")
		defer within.body.Close() //nolint:errcheck // it was only read
		within.want(progress("2.1234", 1))
		wantDeleted(within, 1235)
		single.want(deletion("2", "many/4321", 2))
		s.Put(t, "many/")
		if m, err := quiet.next(); err != nil || m.id != "3" || m.event != "put" {
			t.Errorf("of a key that was not deleted comes %+v, %v", m, err)
		}
	})
}

func deletion(id, key string, revision uint64) message {
	return message{id, "delete", fmt.Sprintf(`{"type":"delete","id":%q,"key":%q,"create_revision":0,"mod_revision":%d,"version":0,"lease":""}`, id, key, revision)}
}

const acceptEvents = "Accept: text/event-stream\nCache-Control: no-cache\nLast-Event-ID: 7"

// An EventSource never reconnects after a status other than 200, and forgets its position if the
// first event has no id.
func TestEventSourceReconnects(t *testing.T) {
	closed := newHandler(newFed(), testOptions{})
	closed.stop()
	full := newHandler(newFed(), testOptions{MaxWatches: 1})
	defer full.stop()
	only, err := full.service.Watches().Join(fsm.Range{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer only.Leave() // or full waits for it
	handlers := map[string]*Handler{api.CodeShuttingDown: closed, api.CodeTooManyWatches: full}
	for code, err := range map[string]error{
		api.CodeNotCaughtUp: node.ErrNotCaughtUp, api.CodeRevisionNotReached: node.ErrRevisionNotReached, api.CodeNoLeader: node.ErrNoLeader,
	} {
		n := newFed()
		n.barrier = func(context.Context, node.ReadOptions) (time.Duration, error) { return 0, err }
		handlers[code] = newHandler(n, testOptions{})
	}
	for code, h := range handlers {
		w := send(h, http.MethodGet, "/watch?key=a", acceptEvents, "")
		text, found := strings.CutPrefix(w.Body.String(), "retry: 1000\nid: 7\nevent: error\ndata: ")
		var p api.Problem
		if err := json.Unmarshal([]byte(text), &p); !found || err != nil || p.Code != code || !strings.HasSuffix(text, "}\n\n") {
			t.Errorf("%s: got %q", code, w.Body)
		}
		if got := w.Header().Get("Content-Type"); w.Code != http.StatusOK || got != "text/event-stream" {
			t.Errorf("%s: got %d %s", code, w.Code, got)
		}
		for _, other := range []string{"", "Accept: */*"} {
			w := send(h, http.MethodGet, "/watch?key=a", other, "")
			wantProblem(t, w.Code, w.Header(), w.Body.String(), http.StatusServiceUnavailable, code)
		}
		w = send(h, http.MethodGet, "/watch?key=a&wait=1s", acceptEvents, "")
		wantProblem(t, w.Code, w.Header(), w.Body.String(), http.StatusServiceUnavailable, code)
	}
	w := send(full, http.MethodGet, "/watch?key=", acceptEvents, "")
	wantProblem(t, w.Code, w.Header(), w.Body.String(), http.StatusBadRequest, api.CodeEmptyKey)
}

// An EventSource that has missed changes is told so and continues. Otherwise it would request the
// same ones forever.
func TestEventSourceOfLostHistory(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		s.SetHistoryRevisions(t, 10)
		s.barrier = func(ctx context.Context, o node.ReadOptions) (time.Duration, error) {
			if o.MinRevision > s.Revision() {
				<-ctx.Done()
			}
			return 0, ctx.Err()
		}
		for range 50 {
			s.Put(t, "a")
		}
		for _, lastID := range []string{"7", "9999"} { // before the history, and of another cluster
			at := formatPosition(fsm.Position{Revision: s.Revision()})
			stream := s.watchAs(t, "prefix=a", "Accept: text/event-stream\nLast-Event-ID: "+lastID)
			stream.wantReset(at)
			s.Put(t, "a")
			if m, err := stream.next(); err != nil || m.event != api.EventPut {
				t.Errorf("after it: got %+v, %v", m, err)
			}
			ahead := newFed()
			ahead.SetHistoryRevisions(t, 10)
			for range 100 + s.Revision() {
				ahead.Put(t, "a")
			}
			s.Replace(ahead.State()) // a leader's snapshot
			stream.wantReset(formatPosition(fsm.Position{Revision: s.Revision()}))
			s.Put(t, "a")
			if m, err := stream.next(); err != nil || m.event != api.EventPut {
				t.Errorf("after a snapshot: got %+v, %v", m, err)
			}
			_ = stream.body.Close()
		}
	})
}

func (e events) wantReset(id string) {
	e.t.Helper()
	m, err := e.next()
	var p api.Problem
	if json.Unmarshal([]byte(m.data), &p) != nil || err != nil || m.event != api.EventReset || m.id != id || p.Code != api.CodeCompacted {
		e.t.Fatalf("got %+v, %v, want a reset at %s", m, err, id)
	}
	if m, err := e.next(); err != nil || m.event != api.EventProgress || m.id != id {
		e.t.Fatalf("got %+v, %v, want the progress to %s", m, err, id)
	}
}

func TestEventsAreEncodedLikeTheirType(t *testing.T) {
	texts := []string{"", "plain", "\xff", "\u2028", "\u2029", "\ufffd\U0001F600", `<a href="\">&`}
	for c := range rune(0x80) {
		texts = append(texts, "a"+string(c))
	}
	for i, text := range texts {
		for _, e := range []fsm.Event{
			{Key: "k", Value: fsm.ValueOf([]byte(text)), CreateRevision: 1, ModRevision: 2, Version: 3, Lease: uint64(i)},
			{Key: "k" + text, ModRevision: 2, Deleted: true, Position: fsm.Position{Revision: 2, N: i}},
		} {
			wire := wireEvent(e)
			data, _ := wire.MarshalJSON()
			want := appendMessage(nil, wire.ID, wire.Type, data)
			if got, err := appendEvent(nil, e); err != nil || string(got) != string(want) {
				t.Errorf("got %q, %v, want %q", got, err, want)
			}
		}
	}
}
