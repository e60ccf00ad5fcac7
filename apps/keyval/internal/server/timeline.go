package server

import (
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/doctor"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/timeline"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/stall"
)

// loadTimeline reads the records of earlier runs. It is called before the node opens, because the
// node replays its log.
func (s *server) loadTimeline() {
	dir := ""
	if s.id.Dir != nil {
		dir = s.id.Dir.TimelineDir()
	}
	s.timeline.Load(s.id.NodeID, dir, s.log)
	s.onClose(func() error {
		s.timeline.Close(s.failure)
		return nil
	})
}

// logCalls returns the observer of the named log store.
func (s *server) logCalls(store string) func(stall.Call, time.Duration, error) {
	count := s.addon.LogCalls(store)
	return func(c stall.Call, took time.Duration, err error) {
		if count(c, took, err); c == stall.Append {
			s.timeline.Synced(took)
		}
	}
}

// failLog stops the node because its log store has failed.
func (s *server) failLog(err error) {
	if s.identity.Vanished() {
		return
	}
	s.timeline.SyncFailed(err)
	s.fail(err)
}

// sampleTimeline records the node's figures, and certificates that are new.
func (s *server) sampleTimeline(u *api.Usage) {
	s.disk.free.Store(u.FreeBytes)
	s.timeline.Sample(s.reading)
	for _, p := range s.security.Presented() {
		s.timeline.Certificate(p.Port, p.Leaf.SerialNumber.Text(16), p.Leaf.NotAfter)
	}
}

// reading returns the node's figures without touching the disk.
func (s *server) reading() timeline.Reading {
	status := s.node.Status()
	r := timeline.Reading{
		Revision: status.Revision, MemoryBytes: memoryInUse(),
		DiskBytes: s.disk.log.Load() + s.disk.snapshots.Load(), FreeBytes: s.disk.free.Load(),
	}
	r.Writes, r.Latencies = s.counts.Commits()
	slowest := status.AppliedIndex
	if status.State == "leader" {
		for _, m := range s.node.Cluster().Members {
			if m.LastIndex != 0 {
				slowest = min(slowest, m.LastIndex)
			}
		}
	}
	r.LagEntries = status.CommitIndex - min(status.CommitIndex, slowest)
	return r
}

const (
	// timelineTimeout is how long another member has to send its records.
	timelineTimeout = 2 * time.Second
	// maxCollections limits how many requests ask the other members at a time.
	maxCollections = 16
)

// timelineCollector serves GET /timeline.
type timelineCollector struct {
	s     *server
	slots chan struct{}
}

func (s *server) newTimelineCollector() *timelineCollector {
	return &timelineCollector{s, make(chan struct{}, maxCollections)}
}

// collect returns the response to GET /timeline.
func (c *timelineCollector) collect(ctx context.Context, q api.TimelineQuery, hidden []string) api.Timeline {
	t, limit := c.local(q), math.MaxInt // the member that merges applies the limit
	if !q.Local {
		t, limit = timeline.Merge(q, c.parts(ctx, q, t)), q.Limit
	}
	timeline.Restrict(&t, hidden, limit)
	timeline.HidePrefixes(&t, httpapi.VisiblePrefixes(ctx))
	return t
}

func (c *timelineCollector) local(q api.TimelineQuery) api.Timeline {
	c.s.timeline.Sample(c.s.reading)
	t := c.s.timeline.Local(q)
	leader, _ := c.s.node.Leader()
	t.Members[0].Leader = leader.ID
	return t
}

// parts returns the records of each member, given this node's own.
func (c *timelineCollector) parts(ctx context.Context, q api.TimelineQuery, own api.Timeline) []api.Timeline {
	members := c.s.node.Cluster().Members
	if !slices.ContainsFunc(members, func(m node.Member) bool { return m.ID == own.NodeID }) { // it is joining
		members = append(members, node.Member{ID: own.NodeID})
	}
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
	}
	ctx, cancel := context.WithTimeout(ctx, timelineTimeout)
	defer cancel()
	q.Local = true
	parts := make([]api.Timeline, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		if m.ID == own.NodeID {
			parts[i] = own
			continue
		}
		asking.Go(func() {
			var err error
			if parts[i], err = c.ask(ctx, m.Peer, q); err != nil {
				parts[i] = timeline.Missing(m.ID, doctor.FailureReason(err))
			}
		})
	}
	asking.Wait()
	return parts
}

func (c *timelineCollector) ask(ctx context.Context, m node.Peer, q api.TimelineQuery) (api.Timeline, error) {
	url := c.s.peers.URLOf(m)
	if url == "" {
		return api.Timeline{}, errors.New("its HTTP address is unknown")
	}
	t, err := (&doctor.Client{Transport: c}).Timeline(ctx, url, q)
	switch {
	case err != nil:
		return api.Timeline{}, err
	case len(t.Members) != 1 || t.Members[0].ID != m.ID:
		return api.Timeline{}, errors.New("a different node is listening at its address")
	}
	return *t, nil
}

// RoundTrip sends a request that only a node of this cluster serves.
func (c *timelineCollector) RoundTrip(r *http.Request) (*http.Response, error) {
	r.Header.Set(api.HeaderCluster, c.s.id.ClusterID)
	return c.s.peers.RoundTrip(r)
}
