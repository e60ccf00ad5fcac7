package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/sizing"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/doctor"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/features"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// diagnose builds the response to GET /diagnostics.
func (s *server) diagnose(context.Context) api.Diagnostics {
	d := api.Diagnostics{
		Peers: s.reach.others(s.node), Ports: s.ports(), Certificates: s.security.Certificates(),
		SnapshotIntervalSeconds: int64(s.cfg.Raft.SnapshotInterval / time.Second),
		MemoryBytes:             memoryInUse(), MemoryLimitBytes: sizing.Limit(),
		OS: runtime.GOOS, Arch: runtime.GOARCH, GoVersion: runtime.Version(), CPUs: runtime.NumCPU(),
		Yielded: s.node.Yielded(), CompactedReadable: s.compactedReadable(), BuildWarnings: s.buildWarnings(),
		SnapshotError: s.node.Status().SnapshotError,
	}
	if n := s.disk.newest.Load(); n != nil {
		d.Snapshot = n.Snapshot
		if !n.due.IsZero() {
			d.SnapshotDueSeconds = int64(time.Since(n.due) / time.Second)
		}
	}
	return d
}

// buildWarnings returns what a custom program loses compared with keyval.
func (s *server) buildWarnings() []api.Warning {
	all := slices.Clone(s.storeWarnings)
	if name := s.cfg.Transport.Name; !ports.IsBuiltin(s.plugs.Transports[name]) {
		all = append(all, features.CheckTransport(name, s.transport)...)
	}
	if err := node.CheckRaftVersion(); err != nil {
		all = append(all, api.Warning{Code: api.WarningRaftVersion, Message: err.Error()})
	}
	return all
}

// ports lists the node's ports, and whether each is encrypted and authenticated.
func (s *server) ports() []api.Port {
	web, peers := s.security.Ports()
	web.Address, peers.Address = s.cfg.HTTPAddr, s.cfg.RaftAddr
	all := []api.Port{web, peers}
	for _, web.Address = range s.cfg.AlsoHTTP {
		all = append(all, web)
	}
	for _, addr := range s.cfg.PlainHTTP {
		all = append(all, api.Port{Name: web.Name, Address: addr, Authenticated: s.node.Access().Enforced()})
	}
	for _, addr := range s.cfg.MetricsAddrs() {
		all = append(all, api.Port{Name: "metrics", Address: addr})
	}
	return all
}

// memoryInUse returns the memory that the Go runtime holds, excluding files that a log store maps.
func memoryInUse() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}

// memoryOf asks another member for its memory limit. It returns 0 if there is no answer.
func (s *server) memoryOf(ctx context.Context, member node.Peer) uint64 {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	status, err := s.peers.Status(ctx, s.peers.AddrOf(member))
	if err != nil || status.Node.ID != member.ID || status.Usage == nil {
		return 0
	}
	return status.Usage.MemoryLimitBytes
}

// newestSnapshot describes the node's newest snapshot, and since when the next has been due.
type newestSnapshot struct {
	*api.Snapshot
	due time.Time // zero while none is
}

// checkSnapshots records which snapshot is the newest, and whether the next is due.
func (s *server) checkSnapshots() {
	list, err := s.id.Snapshots.List()
	if err != nil {
		return // the next attempt to take a snapshot reports the error
	}
	now := new(newestSnapshot)
	if len(list) > 0 {
		now.Snapshot = &api.Snapshot{Index: list[0].Index, At: snapshotTime(list[0].ID)}
	}
	covered := uint64(0)
	if now.Snapshot != nil {
		covered = now.Index
	}
	if status := s.node.Status(); status.AppliedIndex >= covered+status.SnapshotAfter {
		now.due = time.Now()
		if last := s.disk.newest.Load(); last != nil && !last.due.IsZero() && (last.Snapshot == nil && covered == 0 || last.Snapshot != nil && last.Index == covered) {
			now.due = last.due
		}
	}
	s.disk.newest.Store(now)
}

// snapshotTime returns when a snapshot was taken. Its ID ends with the Unix time in milliseconds.
func snapshotTime(id string) *time.Time {
	ms, err := strconv.ParseInt(id[strings.LastIndexByte(id, '-')+1:], 10, 64)
	if err != nil || ms <= 0 {
		return nil
	}
	at := time.UnixMilli(ms)
	return &at
}

// overviewEvery is how long results are cached. Members are polled no more often, however many
// clients ask.
const overviewEvery = time.Second

// overview polls the status of all members, as keyval doctor does.
type overview struct {
	self    node.Peer
	members func() node.Cluster
	peers   peerClient

	asking sync.Mutex // held while polling
	at     time.Time  // when the last examination began
	ended  time.Time
	last   *doctor.Examination
}

func (s *server) newOverview() *overview {
	self := node.Peer{ID: s.id.NodeID, RaftAddr: s.cfg.peerRaftAddr(), HTTPAddr: s.cfg.peerHTTPAddr()}
	return &overview{self: self, members: s.node.Cluster, peers: s.peers, last: new(doctor.Examination)}
}

// peerClient is the part of a membership.Client that sends arbitrary requests to members.
type peerClient interface {
	http.RoundTripper
	URLOf(member node.Peer) string
}

// otherURLs returns the URLs of the other members.
func (o *overview) otherURLs() (urls []string) {
	for _, m := range o.members().Members {
		if url := o.peers.URLOf(m.Peer); m.ID != o.self.ID && url != "" {
			urls = append(urls, url)
		}
	}
	return urls
}

func (o *overview) urlOf(m api.Member) string {
	return o.peers.URLOf(node.Peer{ID: m.ID, RaftAddr: m.RaftAddr, HTTPAddr: m.HTTPAddr})
}

// build returns the response to GET /overview.
func (o *overview) build(ctx context.Context, all bool) api.Overview {
	x, at := o.examine(context.WithoutCancel(ctx)) // other requests share the result
	if !all {
		x = x.WithoutMetrics()
	}
	result := x.Redacted(httpapi.VisiblePrefixes(ctx)).Overview(o.self.ID)
	result.At = at
	return result
}

// examine polls the members, unless the last result is still fresh.
func (o *overview) examine(ctx context.Context) (*doctor.Examination, time.Time) {
	o.asking.Lock()
	defer o.asking.Unlock()
	if time.Since(o.ended) < overviewEvery {
		return o.last, o.at
	}
	began := time.Now()
	c := &doctor.Client{Transport: o.peers, Earlier: o.last, Fallback: o.otherURLs, URLOf: o.urlOf}
	x, err := c.Examine(ctx, []string{o.peers.URLOf(o.self)})
	if err != nil { // this node cannot even reach itself
		x = new(doctor.Examination)
	}
	o.last, o.at, o.ended = x, began, time.Now()
	return x, began
}

const (
	// reachTimeout is how long another node has to answer.
	reachTimeout = 1500 * time.Millisecond
	// reachEvery is how long results are cached, so that frequent requests cause no extra probes.
	// The doctor relies on a fresh result when it asks again after this time.
	reachEvery = 500 * time.Millisecond
	// reachAttempts limits how many closed connections one Raft probe discards.
	reachAttempts = 8
)

// peerProber checks whether this node can reach the other members.
type peerProber struct {
	peers peerClient

	asking sync.Mutex // held while probing
	at     time.Time
	last   []api.PeerReach

	mu   sync.Mutex
	busy map[string]bool // members with a Raft probe in flight; the transport has its own timeout
	over bool
	work sync.WaitGroup
}

// reachable is the part of a node that peerProber uses.
type reachable interface {
	ID() string
	Cluster() node.Cluster
	Reach(id string) error
}

// others probes every other member over HTTP and Raft.
func (p *peerProber) others(n reachable) []api.PeerReach {
	p.asking.Lock()
	defer p.asking.Unlock()
	if p.last != nil && time.Since(p.at) < reachEvery {
		return p.last
	}
	all := []api.PeerReach{}
	for _, m := range n.Cluster().Members {
		if m.ID != n.ID() {
			all = append(all, api.PeerReach{ID: m.ID, HTTPAddr: m.HTTPAddr, RaftAddr: m.RaftAddr})
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), reachTimeout)
	defer cancel()
	var work sync.WaitGroup
	for i := range all {
		peer := &all[i]
		work.Go(func() { peer.HTTPError = errorText(p.byHTTP(ctx, peer)) })
		work.Go(func() {
			err := p.byRaft(ctx, n, peer.ID)
			peer.RaftError, peer.RaftTimedOut = errorText(err), errors.Is(err, context.DeadlineExceeded)
		})
	}
	work.Wait()
	for i, peer := range all {
		if peer.RaftError != "" && strings.HasPrefix(p.urlOf(&peer), membership.RaftScheme) {
			all[i].HTTPError = "" // the same port has failed twice
		}
	}
	p.last, p.at = all, time.Now()
	return all
}

func errorText(err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("no response within %v", reachTimeout)
	}
	return address.PlainError(err).Error()
}

func (p *peerProber) urlOf(peer *api.PeerReach) string {
	return p.peers.URLOf(node.Peer{ID: peer.ID, RaftAddr: peer.RaftAddr, HTTPAddr: peer.HTTPAddr})
}

// byHTTP requests /healthz, which needs no authentication.
func (p *peerProber) byHTTP(ctx context.Context, peer *api.PeerReach) error {
	url := p.urlOf(peer)
	if url == "" {
		return errors.New("its HTTP address is unknown")
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/healthz", nil)
	if err != nil {
		return err
	}
	answer, err := p.peers.RoundTrip(request)
	if err != nil {
		return err
	}
	_ = answer.Body.Close() // only the header matters
	switch id := answer.Header.Get(api.HeaderNode); id {
	case peer.ID:
		return nil
	case "":
		return errors.New("the server at that address is not a keyval node")
	default:
		return fmt.Errorf("a different node, %s, is listening at that address", id)
	}
}

func (p *peerProber) byRaft(ctx context.Context, n reachable, id string) error {
	answered := make(chan error, 1)
	if p.begin(id, func() { answered <- reachRaft(n, id) }) {
		select {
		case err := <-answered:
			return err
		case <-ctx.Done():
		}
	}
	return context.DeadlineExceeded
}

// reachRaft probes a member. It retries on closed connections, which the transport's pool still holds
// after the member has restarted.
func reachRaft(n reachable, id string) (err error) {
	for range reachAttempts {
		err = n.Reach(id)
		if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
			break
		}
	}
	return err
}

// begin starts probing a member, unless the previous probe is still in flight.
func (p *peerProber) begin(id string, ask func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over || p.busy[id] {
		return false
	}
	if p.busy == nil {
		p.busy = make(map[string]bool)
	}
	p.busy[id] = true
	p.work.Go(func() {
		ask()
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.busy, id)
	})
	return true
}

func (p *peerProber) close() error {
	p.mu.Lock()
	p.over = true
	p.mu.Unlock()
	p.work.Wait()
	return nil
}
