package fake

import (
	"io"
	"net/http"
)

// Intercept calls hook before RoundTrip serves each request. If hook returns an error, the
// request is not served. Nil removes the hook.
func (s *Store) Intercept(hook func(*http.Request) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hook = hook
}

// RoundTrip implements [http.RoundTripper] without a network, so that testing/synctest can
// tell when all goroutines are blocked.
func (s *Store) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	hook := s.hook
	s.mu.Unlock()
	if hook != nil {
		if err := hook(r); err != nil {
			return nil, err
		}
	}
	body, out := io.Pipe()
	w := &stream{PipeWriter: out, header: http.Header{}, begun: make(chan int, 1)}
	go func() {
		s.ServeHTTP(w, r)
		w.WriteHeader(http.StatusOK)
		_ = out.Close()
	}()
	select {
	case status := <-w.begun:
		return &http.Response{StatusCode: status, Status: http.StatusText(status), Header: w.header.Clone(), Body: body, Request: r}, nil
	case <-r.Context().Done():
		_ = body.Close()
		return nil, r.Context().Err()
	}
}

// stream is a response that is read while it is being written.
type stream struct {
	*io.PipeWriter
	header http.Header
	begun  chan int
	sent   bool
}

func (s *stream) Header() http.Header { return s.header }

func (s *stream) WriteHeader(status int) {
	if !s.sent {
		s.sent = true
		s.begun <- status
	}
}

func (s *stream) Write(b []byte) (int, error) {
	s.WriteHeader(http.StatusOK)
	return s.PipeWriter.Write(b)
}

// Flush implements [http.Flusher].
func (s *stream) Flush() { s.WriteHeader(http.StatusOK) }

// Has reports whether the store has a key, bypassing Intercept.
func (s *Store) Has(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, found := s.keys[key]
	return found
}
