package mux

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// answers serves streams that answer each operation with f. It ends the stream when f returns false.
func answers(t *testing.T, f func(Operation) (Result, bool)) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex()
		w.Header().Set("Content-Type", Type)
		_ = control.Flush()
		for in := bufio.NewReader(r.Body); ; {
			o, err := ReadOperation(in, 1<<20)
			if err != nil {
				return
			}
			result, goesOn := f(o)
			if result.Status > 0 {
				_, _ = w.Write(result.Append(nil))
				_ = control.Flush()
			}
			if !goesOn {
				_ = control.SetReadDeadline(time.Now()) // otherwise net/http keeps reading
				panic(http.ErrAbortHandler)
			}
		}
	}))
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return s.URL
}

func open(t *testing.T, url string) *Conn {
	t.Helper()
	c, err := Open(t.Context(), &http.Transport{}, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// An operation's error says whether it may have taken effect, however its stream ends.
func TestOperationWithoutResult(t *testing.T) {
	healthy := func(o Operation) bool { return o.Target == "/healthz" }
	for _, test := range []struct {
		name string
		last Result // to the first operation
		goes bool
		want error
	}{
		{"a stream that breaks", Result{}, false, ErrBroken},
		{"a stream that the node ends", Result{Number: 0, Status: 503}, true, ErrNotStarted},
		{"an operation that nobody answers", Result{}, true, context.DeadlineExceeded},
	} {
		c := open(t, answers(t, func(o Operation) (Result, bool) {
			if healthy(o) {
				return Result{Number: o.Number, Status: 200}, true
			}
			return test.last, test.goes
		}))
		limit := time.Minute
		if errors.Is(test.want, context.DeadlineExceeded) {
			limit = time.Second
		}
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		if r, err := c.Do(ctx, &Operation{Method: "PUT", Target: "/key/a"}, time.Time{}); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, %v, want %v", test.name, r, err, test.want)
		}
		cancel()
		if r, err := c.Do(t.Context(), &Operation{Method: "PUT", Target: "/key/b"}, time.Time{}); !errors.Is(err, ErrNotStarted) {
			t.Errorf("%s: the next: got %v, %v, want %v", test.name, r, err, ErrNotStarted)
		}
	}
}

func TestNoStreams(t *testing.T) {
	for name, serve := range map[string]http.HandlerFunc{
		"an older node":             http.NotFound,
		"a proxy with its own page": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("hello")) },
		"a proxy that waits for the end": func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
		},
	} {
		s := httptest.NewServer(serve)
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond) // two of them wait for the end of the request
		if c, err := Open(ctx, &http.Transport{}, s.URL, nil); err == nil {
			c.Close()
			t.Errorf("%s serves a stream", name)
		}
		cancel()
		s.CloseClientConnections()
		s.Close()
	}
}
