package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/httpapi/internal/opstream"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/watch"
)

// sharing is a transport that sends each GET /watch on one stream, so that a test can run on both paths. The
// stream has the headers of the first.
type sharing struct {
	http.RoundTripper

	mu     sync.Mutex
	stream *mux.Watches
}

func (s *sharing) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodGet || r.URL.Path != pathWatch || r.URL.Query().Has("wait") {
		return s.RoundTripper.RoundTrip(r)
	}
	stream, err := s.open(r)
	if err != nil {
		return nil, err
	}
	fields := r.Header.Clone()
	delete(fields, "Authorization")
	feed := stream.Start(r.Context(), &mux.Operation{Method: r.Method, Target: r.URL.RequestURI(), Fields: mux.FieldsOf(fields)})
	resp := &http.Response{StatusCode: http.StatusOK, Header: stream.Common().Clone(), Body: &feedBody{Feed: feed}}
	resp.Header[contentType] = typeEvents
	err = feed.Wait()
	if refused, is := errors.AsType[*mux.RefusedError](err); is {
		maps.Copy(resp.Header, refused.Fields.Header())
		resp.StatusCode, resp.Body = refused.Status, io.NopCloser(bytes.NewReader(refused.Body))
	} else if err != nil {
		return nil, err
	}
	return resp, nil
}

func (s *sharing) open(r *http.Request) (_ *mux.Watches, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream == nil {
		s.stream, err = mux.OpenWatches(r.Context(), s.RoundTripper, "http://"+r.URL.Host, r.Header)
	}
	return s.stream, err
}

func (s *sharing) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream != nil {
		s.stream.Close()
	}
}

// feedBody reads a feed as the body of a response.
type feedBody struct {
	*mux.Feed
	unread []byte
}

func (b *feedBody) Read(p []byte) (n int, err error) {
	if len(b.unread) == 0 {
		b.unread, err = b.Next()
	}
	n = copy(p, b.unread)
	b.unread = b.unread[n:]
	return n, err
}

func (b *feedBody) Close() error {
	b.Feed.Close()
	return nil
}

// putLarge writes 100 KiB to the key "a".
func (s *watched) putLarge(t *testing.T, times int) {
	for range times {
		s.Apply(t, command.Write(command.Put([]byte("a"), bytes.Repeat([]byte("v"), 100<<10))))
	}
}

func (e events) wantPut(id int) {
	e.t.Helper()
	if m, err := e.next(); err != nil || m.event != api.EventPut || m.id != fmt.Sprint(id) {
		e.t.Fatalf("got %.80s, %v, want the put %d", m, err, id)
	}
}

// A client that keeps reading keeps its watch, however far behind it is, and is never told of progress
// beyond what it has got.
func TestSlowReaderKeepsWatch(t *testing.T) {
	watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		s.putLarge(t, 30)
		stream := s.watch(t, "key=a&since=0", "")
		defer stream.body.Close() //nolint:errcheck // it was only read
		stream.want(progress("0", 0))
		for id := 1; id <= 30; id++ {
			stream.wantPut(id)
			time.Sleep(writeTimeout / 2)
		}
	})
}

// Neither a start that waits nor a watch that has run out of room in its turn delays another watch.
func TestWaitingWatchesDelayNoOther(t *testing.T) {
	watchBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		s.barrier = func(ctx context.Context, o node.ReadOptions) (time.Duration, error) {
			if o.MinRevision > s.Revision() {
				<-ctx.Done()
			}
			return 0, ctx.Err()
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ahead, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://n1/watch?key=a&since=99", nil)
		go s.client.Do(ahead) //nolint:errcheck,bodyclose // it is canceled
		synctest.Wait()
		began := time.Now()
		slow, quick := s.watch(t, "key=a", ""), s.watch(t, "key=b", "")
		slow.want(progress("0", 0))
		quick.want(progress("0", 0))
		for i := range 3 {
			s.putLarge(t, 9)
			time.Sleep(100 * time.Millisecond)
			s.Put(t, "b")
			quick.wantPut(10 * (i + 1))
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the quick one had to wait for %v", took)
		}
		_, _ = slow.body.Close(), quick.body.Close()
	})
}

// A stream may hold the whole share of its client, 90%, as watches with a connection each may.
func TestShareOfWatches(t *testing.T) {
	serveBubble(t, testOptions{MaxWatches: 20}, func(t *testing.T, s *watched) {
		r := s.openRaw(t)
		for i := range uint64(18) {
			r.send(i+1, "GET /watch?key=a", "")
			r.want(i+1, 206, "event: progress")
		}
		r.send(19, "GET /watch?key=a", "")
		r.want(19, 503, api.CodeTooManyWatches)
		_ = r.ops.Close()
	})
}

// rawWatches is a stream of watches whose frames a test writes itself.
type rawWatches struct {
	t       *testing.T
	ops     *io.PipeWriter
	results *bufio.Reader
}

func (s *watched) openRaw(t *testing.T) rawWatches {
	body, ops := io.Pipe()
	t.Cleanup(func() { _ = ops.Close() })
	resp, err := s.client.Post("http://n1/watch", mux.Type, body)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	return rawWatches{t, ops, bufio.NewReader(resp.Body)}
}

func (r rawWatches) send(number uint64, request, body string) {
	method, target, _ := strings.Cut(request, " ")
	_, _ = r.ops.Write((&mux.Operation{Number: number, Method: method, Target: target, Body: []byte(body)}).Append(nil))
}

func (r rawWatches) want(number uint64, status int, text string) {
	r.t.Helper()
	got, err := mux.ReadResult(r.results, 1<<20)
	if err != nil || got.Number != number || got.Status != status || !strings.Contains(string(got.Body), text) {
		r.t.Fatalf("got the result %d with %d %s, %v, want %d with %d %s", got.Number, got.Status, got.Body, err, number, status, text)
	}
}

func (s *watched) wantWatches(t *testing.T, want int) {
	t.Helper()
	synctest.Wait()
	if got := s.handler.Activity().Watches; got != want {
		t.Errorf("the node has %d watches, want %d", got, want)
	}
}

func TestFramesOfWatches(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		r := s.openRaw(t)
		r.send(1, "GET /watch?key=a", "")
		r.want(1, 206, "event: progress")
		for request, code := range map[string]string{
			"GET /key/a": api.CodeUnsupportedOperation, "GET %": api.CodeUnsupportedOperation, "GET /watch?key=a&wait=1s": api.CodeUnsupportedParameter,
		} {
			r.send(2, request, "")
			r.want(2, 400, code)
		}
		r.send(2, "GET /watch?key=a", `{"since":1}`)
		r.want(2, 400, api.CodeUnsupportedBody)
		r.send(9, "PATCH /watch", "5") // as for a watch that has just ended
		s.Put(t, "a")
		r.want(1, 206, "event: put")
		r.send(1, "DELETE /watch", "")
		r.want(1, 200, "")
		s.wantWatches(t, 0)
		began := time.Now()
		if r.want(0, 408, api.CodeRequestTimeout); time.Since(began) < opstream.IdleTimeout {
			t.Errorf("the unused stream has ended after %v, want %v", time.Since(began), opstream.IdleTimeout)
		}
	})
}

// A watch that is ended while it starts is released, and sends nothing.
func TestWatchEndsWhileStarting(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		s.limits.RequestsAtOnce = 1
		s.barrier = func(context.Context, node.ReadOptions) (time.Duration, error) {
			time.Sleep(time.Second)
			return 0, nil
		}
		r := s.openRaw(t)
		r.send(1, "GET /watch?key=a", "")
		r.send(1, "DELETE /watch", "")
		r.want(1, 200, "")
		time.Sleep(2 * time.Second)
		s.wantWatches(t, 0)
		r.send(2, "GET /watch?key=a", "")
		synctest.Wait()
		_ = r.ops.Close()
		time.Sleep(2 * time.Second)
		s.wantWatches(t, 0)
		r = s.openRaw(t)
		r.send(3, "GET /watch?key=a", "")
		r.want(3, 206, "event: progress")
		_ = r.ops.Close()
	})
}

func TestMalformedFramesEndWatches(t *testing.T) {
	for _, c := range []struct {
		number        uint64
		request, body string
	}{
		{1, "GET /watch?key=b", ""},
		{0, "GET /watch?key=b", ""},
		{0, "DELETE /watch", ""},
		{1, "PATCH /watch", "-1"},
		{1, "PATCH /key/a", "1"},
		{1, "DELETE /key/a", ""},
		{2, "PUT /key/a", "1"},
		{2, " ", ""},
	} {
		serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
			r := s.openRaw(t)
			r.send(1, "GET /watch?key=a", "")
			r.want(1, 206, "event: progress")
			r.send(c.number, c.request, c.body)
			r.want(1, 206, "event: error")
			r.want(1, 200, "")
			r.want(0, 400, api.CodeMalformedFrame)
			s.wantWatches(t, 0)
		})
	}
}

// wantEvents reads the given number of bytes of a watch's events.
func (r rawWatches) wantEvents(number uint64, size int) (text []byte) {
	r.t.Helper()
	for len(text) < size {
		got, err := mux.ReadResult(r.results, 1<<20)
		if err != nil || got.Number != number || got.Status != http.StatusPartialContent {
			r.t.Fatalf("after %d bytes: got status %d for %d, %v; want events of %d", len(text), got.Status, got.Number, err, number)
		}
		text = append(text, got.Body...)
	}
	return text
}

// openHeld returns a stream whose watch 1 has used up both windows in the middle of an event. Its watch 2 is idle.
func (s *watched) openHeld(t *testing.T) rawWatches {
	r := s.openRaw(t)
	r.send(2, "GET /watch?key=b", "")
	sent := len(r.wantEvents(2, 1))
	r.send(1, "GET /watch?key=a", "")
	sent += len(r.wantEvents(1, 1))
	s.putLarge(t, 1)
	if got := sent + len(r.wantEvents(1, mux.Window-sent)); got != mux.Window {
		t.Fatalf("got %d bytes, want %d", got, mux.Window)
	}
	return r
}

// wantNothing checks that the node has sent nothing more.
func (r rawWatches) wantNothing() {
	r.t.Helper()
	time.Sleep(time.Second)
	r.send(9, "DELETE /watch", "")
	r.want(9, 200, "")
}

func TestLargeEventWaitsForBothWindows(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		r := s.openHeld(t)
		r.wantNothing()
		s.Put(t, "b")
		r.want(2, 206, "event: put") // a small one does not
		r.send(0, "PATCH /watch", "200000")
		if got := r.wantEvents(1, 1); len(got) > 1000 { // what watch 2 has used of the stream's first window
			t.Errorf("got %d bytes beyond the watch's window", len(got))
		}
		r.wantNothing()
		r.send(1, "PATCH /watch", "200000")
		for text := []byte(nil); !bytes.HasSuffix(text, []byte("}\n\n")); {
			text = append(text, r.wantEvents(1, 1)...)
		}
	})
}

// The client can grant room after TCP's first round trip. With enough room, it need not join an event's pieces.
func TestPiecesFollowWindows(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		const firstRoundTrip = 14_000 // ten segments
		r := s.openRaw(t)
		r.send(1, "GET /watch?key=a", "")
		r.want(1, 206, "event: progress")
		s.putLarge(t, 1)
		text := r.wantEvents(1, 1)
		if len(text) > firstRoundTrip {
			t.Errorf("the first piece has %d bytes, want at most %d", len(text), firstRoundTrip)
		}
		go func() {
			r.send(0, "PATCH /watch", "4000000")
			r.send(1, "PATCH /watch", "4000000")
		}()
		for !bytes.HasSuffix(text, []byte("\n\n")) {
			text = r.wantEvents(1, 1)
		}
		synctest.Wait()
		s.putLarge(t, 1)
		if text = r.wantEvents(1, 1); len(text) < 100<<10 || !bytes.HasSuffix(text, []byte("}\n\n")) {
			t.Errorf("got a piece of %d bytes, want the whole event", len(text))
		}
	})
}

// Each chunk of a large event has its own deadline.
func TestLargeEventCrossesSlowLink(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		lone, r := s.watch(t, "key=a", ""), s.openRaw(t)
		defer lone.body.Close() //nolint:errcheck // it was only read
		lone.want(progress("0", 0))
		r.send(0, "PATCH /watch", "8000000")
		r.send(1, "GET /watch?key=a", "")
		r.want(1, 206, "event: progress")
		r.send(1, "PATCH /watch", "8000000")
		synctest.Wait()
		s.Apply(t, command.Write(command.Put([]byte("a"), bytes.Repeat([]byte("v"), 8*watch.ChunkBytes))))
		for range 16 {
			time.Sleep(writeTimeout / 4)
			for name, text := range map[string]*bufio.Reader{"lone": lone.text, "shared": r.results} {
				if _, err := text.Discard(watch.ChunkBytes / 2); err != nil {
					t.Fatalf("the %s watch has ended: %v", name, err)
				}
			}
		}
		s.wantWatches(t, 2)
	})
}

func TestWatchEndsWithinEvent(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		r := s.openHeld(t)
		r.send(2, "DELETE /watch", "")
		r.want(2, 200, "")
		s.handler.EndStreams()
		r.want(1, 503, "resume at another node")
	})
}

func TestStreamWithoutRoomEnds(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		r := s.openHeld(t)
		go io.Copy(io.Discard, r.results) //nolint:errcheck // it ends with the stream
		r.send(1, "PATCH /watch", "200000")
		for range 4 {
			time.Sleep(roomTimeout - time.Second)
			r.send(0, "PATCH /watch", "1")
		}
		time.Sleep(roomTimeout - time.Second)
		s.wantWatches(t, 2)
		r.send(0, "PATCH /watch", "0")
		time.Sleep(2 * progressEvery)
		s.wantWatches(t, 0)
	})
}

func TestWatchWithoutRoomEnds(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		r := s.openHeld(t)
		go io.Copy(io.Discard, r.results) //nolint:errcheck // it ends with the stream
		r.send(0, "PATCH /watch", "200000")
		for range 4 {
			r.send(1, "PATCH /watch", "2000")
			time.Sleep(roomTimeout - time.Second)
		}
		s.wantWatches(t, 2)
		r.send(1, "PATCH /watch", "0")
		time.Sleep(2 * progressEvery)
		s.wantWatches(t, 1)
	})
}

// Delivery to many watches of a stream pauses for writes, as it would if each had a connection.
func TestStreamPausesForWrites(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		const watches, writes = 50, 100
		r := s.openRaw(t)
		r.send(0, "PATCH /watch", "100000000")
		for i := range uint64(watches) {
			r.send(i+1, "GET /watch?key=a", "")
			r.want(i+1, 206, "event: progress")
			r.send(i+1, "PATCH /watch", "1000000")
		}
		go func() {
			for range writes {
				s.Apply(t, command.Write(command.Put([]byte("a"), bytes.Repeat([]byte("v"), 3000))))
				time.Sleep(time.Millisecond)
			}
		}()
		var longest time.Duration
		for events := 0; events < watches*writes; time.Sleep(100 * time.Microsecond) {
			began := time.Now()
			got, err := mux.ReadResult(r.results, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			longest, events = max(longest, time.Since(began)), events+bytes.Count(got.Body, []byte("event: put"))
		}
		if longest < 10*time.Millisecond {
			t.Errorf("the longest pause was %v, want time for several writes", longest)
		}
	})
}

func TestUnreadStreamLosesItsWatches(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		r := s.openRaw(t)
		r.send(1, "GET /watch?key=a", "")
		r.want(1, 206, "event: progress")
		r.send(2, "GET /watch?key=b", "")
		r.want(2, 206, "event: progress")
		s.wantWatches(t, 2)
		s.putLarge(t, 1)
		time.Sleep(writeTimeout + time.Second)
		s.wantWatches(t, 0)
	})
}

// A stream stops reading while too many of its watches wait to start, and then continues.
func TestStartingWatchesAreBounded(t *testing.T) {
	serveBubble(t, testOptions{}, func(t *testing.T, s *watched) {
		const padding, watches = 60 << 10, 200
		var waiting atomic.Int64
		caughtUp := make(chan struct{})
		s.barrier = func(context.Context, node.ReadOptions) (time.Duration, error) {
			waiting.Add(1)
			<-caughtUp
			return 0, node.ErrNoLeader
		}
		r := s.openRaw(t)
		go func() {
			for i := range uint64(watches) {
				r.send(i+1, "GET /watch?key="+strings.Repeat("a", padding), "")
			}
		}()
		synctest.Wait()
		if got := waiting.Load(); got == 0 || got*padding > maxStartingBytes {
			t.Errorf("%d watches wait, want 1 to %d", got, maxStartingBytes/padding)
		}
		close(caughtUp)
		for range watches {
			if got, err := mux.ReadResult(r.results, 1<<20); err != nil || got.Status != 503 {
				t.Fatalf("got %d, %v, want 503", got.Status, err)
			}
		}
		_ = r.ops.Close()
	})
}
