//go:build long

package differential

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"
)

// watchStream collects the responses to the watches of a stream.
type watchStream struct {
	pb.Watch_WatchClient
	leave func()

	mu       sync.Mutex
	changed  chan struct{}      // closed with each response
	told     map[int64][]string // by watch ID
	last     map[int64]int64    // the revision of each watch's newest event
	parts    map[int64]bool     // watches whose last response was a fragment
	created  int                // responses to create requests
	newest   int64              // the ID in the last of those; -1 if no watch was created
	canceled int                // watches that have ended
	ended    map[int64]bool     // by ID, until the ID is reused
	progress int64              // the revision that all watches have reached
	err      error
}

func (n *node) watch(t *testing.T, token string) *watchStream {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	client, err := pb.NewWatchClient(n.Conn).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	s := &watchStream{
		Watch_WatchClient: client, leave: cancel, changed: make(chan struct{}),
		told: map[int64][]string{}, last: map[int64]int64{}, parts: map[int64]bool{}, ended: map[int64]bool{},
	}
	received := make(chan struct{})
	go func() {
		defer close(received)
		for s.err == nil {
			s.take(client.Recv())
		}
	}()
	t.Cleanup(func() {
		cancel()
		<-received
	})
	return s
}

// take records a response. A line that begins with ! reports a violation of etcd's API.
func (s *watchStream) take(r *pb.WatchResponse, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.changed)
	s.changed = make(chan struct{})
	if s.err = err; err != nil {
		return
	}
	id, revision := r.WatchId, r.Header.Revision
	tell := func(format string, args ...any) { s.told[id] = append(s.told[id], fmt.Sprintf(format, args...)) }
	switch {
	case r.Created:
		s.created++
		s.newest, s.last[id], s.ended[id] = id, 0, false
		tell("created at revision %d, canceled: %v %q", revision, r.Canceled, r.CancelReason)
	case r.Canceled:
		s.canceled++
		s.ended[id] = true
		tell("canceled, compacted: %d %q", r.CompactRevision, r.CancelReason) // etcd reports no revision after a compaction
	case len(r.Events) == 0:
		for watch, last := range s.last {
			if last > revision && (id == -1 || id == watch) {
				s.told[watch] = append(s.told[watch], fmt.Sprintf("! progress at revision %d after an event of revision %d", revision, last))
			}
			if id == -1 || id == watch {
				s.last[watch] = revision
			}
		}
		if id == -1 {
			s.progress = revision
		}
	}
	for i, e := range r.Events {
		at := e.Kv.ModRevision
		if first := i == 0 && !s.parts[id]; at < s.last[id] || first && at == s.last[id] {
			tell("! an event of revision %d after one, or progress, of revision %d", at, s.last[id])
		}
		s.last[id] = at
		tell("%s", short(e))
	}
	if len(r.Events) > 0 {
		if s.parts[id] = r.Fragment; !r.Fragment && revision < s.last[id] {
			tell("! an event of revision %d in a response of revision %d", s.last[id], revision)
		}
	}
}

// await waits until the received responses meet a condition, and returns false on a timeout.
func (s *watchStream) await(d time.Duration, holds func() bool) bool {
	for late := time.After(d); ; {
		s.mu.Lock()
		done, failed, changed := holds(), s.err != nil, s.changed
		s.mu.Unlock()
		if done || failed {
			return done
		}
		select {
		case <-changed:
		case <-late:
			return false
		}
	}
}

// takeTold returns what the watches have received since the last call.
func (s *watchStream) takeTold() map[int64][]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	told := s.told
	s.told = map[int64][]string{}
	return told
}

func (s *watchStream) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}
