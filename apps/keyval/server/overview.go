package server

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/doctor"
	"github.com/forkbikash/keyval/client/api"
)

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
