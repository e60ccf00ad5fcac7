package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"net/http"
	"runtime"
	"runtime/metrics"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/doctor"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// diagnose is what GET /diagnostics tells.
func (s *server) diagnose(context.Context) api.Diagnostics {
	d := api.Diagnostics{
		Peers: s.reach.others(s.node), Ports: s.ports(), Certificates: s.certificates(),
		SnapshotIntervalSeconds: int64(s.cfg.Raft.SnapshotInterval / time.Second),
		MemoryBytes:             memoryInUse(), MemoryLimitBytes: memoryLimit(),
		OS: runtime.GOOS, Arch: runtime.GOARCH, GoVersion: runtime.Version(), CPUs: runtime.NumCPU(),
	}
	if n := s.disk.newest.Load(); n != nil {
		d.Snapshot = n.Snapshot
		if !n.due.IsZero() {
			d.SnapshotDueSeconds = int64(time.Since(n.due) / time.Second)
		}
	}
	return d
}

// ports are those that the node listens on, with who is served there.
func (s *server) ports() []api.Port {
	web := api.Port{Name: "http", Address: s.cfg.HTTPAddr, Encrypted: s.cfg.HTTPS != (HTTPS{}), Authenticated: s.node.Access().Enforced() || s.cfg.HTTPS.Clients != ""}
	peers := api.Port{Name: "raft", Address: s.cfg.RaftAddr, Encrypted: s.cfg.Certs != (Certs{})}
	if s.steps != nil {
		web.Encrypted, peers.Encrypted = s.steps.Required(), s.steps.Required()
	}
	peers.Authenticated = peers.Encrypted && !s.cfg.Certs.Auto
	all := []api.Port{web, peers}
	for _, web.Address = range s.cfg.AlsoHTTP {
		all = append(all, web)
	}
	for _, addr := range s.cfg.metricsAddrs() {
		all = append(all, api.Port{Name: "metrics", Address: addr})
	}
	return all
}

// certificates are those that the node shows.
func (s *server) certificates() (all []api.Certificate) {
	add := func(port string, conf *tls.Config, roots *x509.CertPool) {
		if len(conf.Certificates) == 0 || conf.Certificates[0].Leaf == nil {
			return
		}
		own := conf.Certificates[0].Leaf
		c := api.Certificate{Port: port, NotBefore: own.NotBefore, NotAfter: own.NotAfter, Renewed: s.steps != nil}
		if end, known := authorityEnd(conf.Certificates[0], roots); known {
			c.AuthorityNotAfter = &end
		}
		all = append(all, c)
	}
	var web *https
	var peers *tls.Config
	if s.steps == nil {
		web, peers = s.https, s.tls
	} else if s.steps.now() != plain {
		if using := s.secured.using.Load(); using != nil {
			web, peers = s.secured.https.Load(), using.raft.TLS()
		}
	}
	if web != nil {
		if conf, err := web.Server().GetConfigForClient(nil); err == nil {
			add("http", conf, web.Client("").RootCAs)
		}
	}
	if peers != nil && peers.GetConfigForClient != nil { // else nobody checks it
		if conf, err := peers.GetConfigForClient(nil); err == nil {
			add("raft", conf, conf.RootCAs)
		}
	}
	return all
}

// authorityEnd is when the authority ends that a certificate is from.
func authorityEnd(c tls.Certificate, roots *x509.CertPool) (end time.Time, known bool) {
	between := x509.NewCertPool()
	for _, der := range c.Certificate[1:] {
		if one, err := x509.ParseCertificate(der); err == nil {
			between.AddCert(one)
		}
	}
	chains, err := c.Leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
		CurrentTime: c.Leaf.NotBefore.Add(time.Second), // it may have ended
	})
	if err != nil {
		return end, false
	}
	return chains[0][len(chains[0])-1].NotAfter, true
}

// memoryInUse is what Go has of the system, without the files that a log store maps.
func memoryInUse() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}

// memoryLimit is what the process may have, as far as that is known; else 0.
func memoryLimit() uint64 {
	limit := uint64(memoryOfProcess()) //nolint:gosec // it is not negative
	for _, of := range []func() (uint64, error){memlimit.FromCgroup, memlimit.FromSystem} {
		if most, err := of(); err == nil && most > 0 {
			limit = min(limit, most)
		}
	}
	if limit >= math.MaxInt64 {
		return 0
	}
	return limit
}

// newestSnapshot is that of the node, and since when another is due.
type newestSnapshot struct {
	*api.Snapshot
	due time.Time // zero while none is
}

// seeSnapshots looks which snapshot is the newest, and whether the next is due.
func (s *server) seeSnapshots() {
	list, err := s.id.snapshots.List()
	if err != nil {
		return // whoever makes one tells
	}
	now := new(newestSnapshot)
	if len(list) > 0 {
		now.Snapshot = &api.Snapshot{Index: list[0].Index, At: madeAt(list[0].ID)}
	}
	covered := uint64(0)
	if now.Snapshot != nil {
		covered = now.Index
	}
	if applied := s.node.Status().AppliedIndex; applied >= covered+s.cfg.Raft.SnapshotThreshold {
		now.due = time.Now()
		if last := s.disk.newest.Load(); last != nil && !last.due.IsZero() && (last.Snapshot == nil && covered == 0 || last.Snapshot != nil && last.Index == covered) {
			now.due = last.due
		}
	}
	s.disk.newest.Store(now)
}

// madeAt is when a snapshot was made: its name ends with the milliseconds since 1970.
func madeAt(id string) *time.Time {
	ms, err := strconv.ParseInt(id[strings.LastIndexByte(id, '-')+1:], 10, 64)
	if err != nil || ms <= 0 {
		return nil
	}
	at := time.UnixMilli(ms)
	return &at
}

// overviewEvery is for how long the answers are good. However many look, the members are asked no
// more often.
const overviewEvery = time.Second

// overview asks all members how they are, as keyval doctor does.
type overview struct {
	self string // the URL of this node
	http http.RoundTripper

	asking sync.Mutex // held while they are asked
	at     time.Time  // when the last examination began
	ended  time.Time
	last   *doctor.Examination
}

func (s *server) newOverview() *overview {
	return &overview{self: "http://" + s.cfg.peerHTTPAddr(), http: s.reach.http, last: new(doctor.Examination)}
}

// RoundTrip sends a request to a node. What encrypts between nodes is the way to connect, as
// [https] says.
func (o *overview) RoundTrip(r *http.Request) (*http.Response, error) {
	r.URL.Scheme = "http"
	return o.http.RoundTrip(r)
}

// look is what GET /overview answers.
func (o *overview) look(ctx context.Context, all bool) api.Overview {
	x, at := o.examine(context.WithoutCancel(ctx)) // others wait for it, too
	if !all {
		x = x.WithoutMetrics()
	}
	report := doctor.NewReport()
	x.Judge(report)
	report.Finish(nil)
	told := api.Overview{At: at, Cluster: x.Cluster, Members: []api.MemberOverview{}, Findings: []api.Finding{}}
	if told.Cluster.Members == nil {
		told.Cluster.Members = []api.Member{}
	}
	for _, m := range x.Members {
		one := api.MemberOverview{ID: m.ID, Status: m.Status, Readiness: m.Readiness, Appends: m.Appends()}
		if m.Err != nil {
			one.Error = doctor.Why(m.Err)
		}
		told.Members = append(told.Members, one)
	}
	for _, f := range report.Findings {
		told.Findings = append(told.Findings, api.Finding{Severity: string(f.Severity), Code: f.Code, Node: f.Node, Message: f.Message, Remedy: f.Remedy})
	}
	return told
}

// examine asks them, unless that was just done.
func (o *overview) examine(ctx context.Context) (*doctor.Examination, time.Time) {
	o.asking.Lock()
	defer o.asking.Unlock()
	if time.Since(o.ended) < overviewEvery {
		return o.last, o.at
	}
	began := time.Now()
	x, err := (&doctor.Asker{Transport: o, Earlier: o.last}).Examine(ctx, []string{o.self})
	if err != nil { // this node does not even answer itself
		x = new(doctor.Examination)
	}
	o.last, o.at, o.ended = x, began, time.Now()
	return x, began
}

const (
	// reachTimeout is how long another node has to answer.
	reachTimeout = 1500 * time.Millisecond
	// reachEvery is for how long the answers are good. Whoever asks more often costs no more.
	reachEvery = 2 * time.Second
)

// reaching finds out whether this node reaches the others.
type reaching struct {
	http http.RoundTripper

	asking sync.Mutex // held while they are asked
	at     time.Time
	last   []api.PeerReach

	mu   sync.Mutex
	busy map[string]bool // members that were asked by Raft's transport, which has a patience of its own
	over bool
	work sync.WaitGroup
}

// reachable is what reaching needs of a node.
type reachable interface {
	ID() string
	Cluster() node.Cluster
	Reach(id string) error
}

// others says how this node reaches each other member.
func (r *reaching) others(n reachable) []api.PeerReach {
	r.asking.Lock()
	defer r.asking.Unlock()
	if r.last != nil && time.Since(r.at) < reachEvery {
		return r.last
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
		p := &all[i]
		work.Go(func() { p.HTTPError = words(r.byHTTP(ctx, p)) })
		work.Go(func() { p.RaftError = words(r.byRaft(ctx, n, p.ID)) })
	}
	work.Wait()
	r.last, r.at = all, time.Now()
	return all
}

func words(err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("no answer within %v", reachTimeout)
	}
	return address.PlainError(err).Error()
}

// byHTTP asks for what a node answers everybody.
func (r *reaching) byHTTP(ctx context.Context, p *api.PeerReach) error {
	if p.HTTPAddr == "" {
		return errors.New("its HTTP address is not known")
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.HTTPAddr+"/healthz", nil)
	if err != nil {
		return err
	}
	answer, err := r.http.RoundTrip(request)
	if err != nil {
		return err
	}
	_ = answer.Body.Close() // it is short, and nobody reads it
	switch id := answer.Header.Get(api.HeaderNode); id {
	case p.ID:
		return nil
	case "":
		return errors.New("what answers there is no node")
	default:
		return fmt.Errorf("the node %s answers there", id)
	}
}

func (r *reaching) byRaft(ctx context.Context, n reachable, id string) error {
	answered := make(chan error, 1)
	if r.begin(id, func() { answered <- n.Reach(id) }) {
		select {
		case err := <-answered:
			return err
		case <-ctx.Done():
		}
	}
	return context.DeadlineExceeded
}

// begin asks a member, unless it has yet to answer the question before.
func (r *reaching) begin(id string, ask func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.over || r.busy[id] {
		return false
	}
	if r.busy == nil {
		r.busy = make(map[string]bool)
	}
	r.busy[id] = true
	r.work.Go(func() {
		ask()
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.busy, id)
	})
	return true
}

func (r *reaching) close() error {
	r.mu.Lock()
	r.over = true
	r.mu.Unlock()
	r.work.Wait()
	return nil
}
