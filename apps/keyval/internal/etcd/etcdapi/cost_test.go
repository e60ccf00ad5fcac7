package etcdapi

import (
	"context"
	"fmt"
	"math"
	"net/http/httptest"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	_ "unsafe" // for go:linkname

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// stepCounter is linked by name, so that core need not export it.
//
//go:linkname stepCounter github.com/forkbikash/keyval/core/internal/invariants.Steps
var stepCounter *uint64

// steps stays 0 in a build that does not check invariants.
var steps = func() *uint64 {
	stepCounter = new(uint64)
	return stepCounter
}()

// costCalls are anna's calls. <text> stands for text in base64. OLD is a revision in the history, and
// PAST one that only the journal reaches. She owns the lease 1.
var costCalls = []struct {
	request string
	prepare func(*costTrial) // is not counted
	call    func(*costTrial) // replaces the request
}{
	{request: `GET /key/anna/1?consistency=linearizable`},
	{request: `GET /key/anna/1?at_revision=OLD`},
	{request: `GET /key/anna/1?at_revision=PAST`},
	{request: `GET /keys?prefix=anna/`},
	{request: `GET /keys?prefix=anna/&delimiter=/&keys_only=true`},
	{request: `GET /keys?prefix=anna/&newest_before=OLD&keys_only=true`},
	{request: `GET /keys?prefix=anna/&rev=OLD&limit=2`},
	{request: `GET /keys?prefix=anna/&rev=OLD&count_only=true`},
	{request: `GET /keys?prefix=anna/&at_revision=PAST`},
	{request: `GET /watch?prefix=anna/&since=OLD&wait=1s`},
	{request: `GET /history?key=anna/1`},
	{request: `GET /history?prefix=anna/`},
	{request: `GET /diff?prefix=anna/&since_revision=OLD`},
	{request: `GET /diff?prefix=anna/&since_revision=PAST`},
	{request: `GET /usage?prefix=anna/`},
	{request: `GET /quotas`},
	{request: `GET /status`},
	{request: `GET /cluster`},
	{request: `GET /login`},
	{request: `GET /users/anna`},
	{request: `GET /roles/anna`},
	{request: `GET /leases/1`},
	{request: `POST /v3/kv/range {"key":"<anna/1>"}`},
	{request: `POST /v3/kv/range {"key":"<anna/>","range_end":"<anna0>","sort_target":"MOD"}`},
	{request: `POST /v3/kv/range {"key":"<anna/>","range_end":"<anna0>","revision":OLD,"limit":2}`},
	{request: `POST /v3/kv/txn {"success":[{"request_range":{"key":"<anna/1>"}},{"request_range":{"key":"<anna/2>","revision":OLD}}]}`},
	{request: `POST /v3/kv/txn {"success":[{"request_range":{"key":"<anna/>","range_end":"<anna0>","revision":OLD}}]}`},
	{request: `POST /v3/kv/txn {"compare":[{"key":"<anna/>","range_end":"<anna0>","result":"GREATER","version":0}]}`},
	{request: `POST /v3/lease/timetolive {"ID":1,"keys":true}`},
	{request: `POST /v3/maintenance/status {}`},
	{request: `POST /v3/auth/user/get {"name":"anna"}`},
	{request: "Watch", call: (*costTrial).resumeWatch},

	{request: `POST /revert?prefix=anna/ {"to_revision":PAST}`},
	{request: `PUT /key/anna/1?lease=1 value`},
	{request: `POST /txn {"success":[{"op":"put","key":"anna/2","value":"v"},{"op":"get","key":"anna/3"}]}`},
	{request: `POST /sessions`},
	{request: `POST /leases {"ttl":600}`},
	{request: `POST /leases/1/keepalive`},
	{request: `POST /v3/kv/put {"key":"<anna/1>","prev_kv":true}`},
	{request: `POST /v3/lease/keepalive {"ID":1}`},
	{request: `POST /v3/lock/lock {"name":"<anna/lock>","lease":1}`},
	{request: `POST /v3/election/campaign {"name":"<anna/election>","lease":1}`},
	{request: `POST /v3/election/leader {"name":"<anna/election>"}`},
	{request: "LeaseGrant and LeaseRevoke", call: func(c *costTrial) {
		c.do(`POST /v3/lease/grant {"ID":2,"TTL":600}`)
		c.do(`PUT /key/anna/leased?lease=2 value`)
		c.do(`POST /v3/lease/revoke {"ID":2}`)
	}},
	{request: `DELETE /key/anna/0`, prepare: func(c *costTrial) { c.fill("anna/", 1, 0) }},
	{request: `POST /v3/kv/deleterange {"key":"<anna/>","range_end":"<anna0>","prev_kv":true}`, prepare: func(c *costTrial) { c.fill("anna/", 5, 0) }},
	{request: `DELETE /keys?prefix=anna/`, prepare: func(c *costTrial) { c.fill("anna/", manyKeys, 0) }},
}

// manyKeys is enough for a bulk deletion, and for a lease with its own index.
const manyKeys = 1024

// A call does about the same work with ten times as many unrelated keys, changes, leases, watches and
// users. Work is allocated bytes and, with -race or -tags keyval_invariants, steps.
func TestCallsPayOnlyForTheirRange(t *testing.T) {
	few, many := costsAt(t, 1), costsAt(t, 10)
	var lostBuffers uint64
	if few[0].steps > 0 {
		lostBuffers = 64 << 10 // with -race, a pool drops some at random
	}
	for i, c := range costCalls {
		report := t.Logf
		if many[i].steps > 2*few[i].steps+100 || many[i].bytes > 2*few[i].bytes+lostBuffers {
			report = t.Errorf
		}
		report("%s: %+v grows to %+v", c.request, few[i], many[i])
	}
}

// A page at an old revision steps over the deleted keys in its range, which must not cost a search each.
func TestSmallPageCostsNoMoreThanLargePage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCostTrial(t, 1)
		for i := range 10 {
			c.fill(fmt.Sprint("anna/queue/", i, "-"), 500, 0)
			c.do(`DELETE /keys?prefix=anna/queue/`)
		}
		c.fill("anna/queue/last", 20, 0)
		c.old = c.fill("anna/", 1, 0)
		c.fill("anna/", 2, 0)
		for _, request := range []string{
			`GET /keys?prefix=anna/queue/&rev=OLD&limit=LIMIT`,
			`GET /keys?prefix=anna/queue/&rev=OLD&delimiter=/&keys_only=true&limit=LIMIT`,
			`GET /keys?prefix=anna/queue/&at_revision=OLD&limit=LIMIT`,
			`POST /v3/kv/range {"key":"<anna/queue/>","range_end":"<anna/queue0>","revision":OLD,"limit":LIMIT}`,
		} {
			allocations := func(limit string) float64 {
				return testing.AllocsPerRun(3, func() { c.do(strings.Replace(request, "LIMIT", limit, 1)) })
			}
			if small, large := allocations("1"), allocations("1000"); small > 2*large || large > 2500 {
				t.Errorf("%s: %.0f allocations with a limit of 1, and %.0f with 1000, for 5,000 deleted keys", request, small, large)
			}
		}
	})
}

type cost struct{ steps, bytes uint64 }

//go:norace
func costSoFar() cost {
	synctest.Wait()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return cost{*steps, m.TotalAlloc}
}

// costsAt returns the lowest cost of each call in several tries, because the first ones fill caches.
func costsAt(t *testing.T, scale int) (all []cost) {
	synctest.Test(t, func(t *testing.T) {
		trial := newCostTrial(t, scale)
		for _, c := range costCalls {
			least := cost{math.MaxUint64, math.MaxUint64}
			for range 12 {
				if c.prepare != nil {
					c.prepare(trial)
				}
				before := costSoFar()
				if c.call != nil {
					c.call(trial)
				} else {
					trial.do(c.request)
				}
				after := costSoFar()
				least = cost{min(least.steps, after.steps-before.steps), min(least.bytes, after.bytes-before.bytes)}
			}
			all = append(all, least)
		}
	})
	return all
}

// costTrial is anna's session at a single node.
type costTrial struct {
	session
	past, old uint64
}

func newCostTrial(t *testing.T, scale int) *costTrial {
	c := &costTrial{virtualCluster: &virtualCluster{t: t, secured: true}}
	c.start("n0", true)
	c.at = c.leader()
	admin := &testNode{AuthClient: pb.NewAuthClient(c.at.conn)}
	addUser(t, admin, "root", "secret")
	addUser(t, admin, "anna", "pw")
	c.change(command.Enforce(true))
	c.token = must[*pb.AuthenticateResponse](t)(c.logIn()).Token
	c.do(`POST /v3/lease/grant {"ID":1,"TTL":600}`)

	c.past = c.fill("anna/", 5, 0)
	c.fill("adam/", 500*scale, 0)
	c.change(command.Compact(c.fill("anna/", 4, 0)))
	c.fill("anna/", 1, 0) // etcd's API reads this revision as OLD
	c.old = c.fill("anna/", 3, 0)
	for i := range uint64(scale) {
		var others []*commandpb.Command
		for id := 100 * (i + 1); id < 100*(i+2); id++ {
			others = append(others, command.GrantLeaseWithID(id, time.Hour), command.AddUser(&commandpb.User{Name: fmt.Sprint("user", id)}))
		}
		must[any](t)(c.at.ProposeAll(t.Context(), others))
		c.fill(fmt.Sprint("ben/", i, "/"), manyKeys, 100+i)
	}
	c.change(command.RevokeLease(100, 0))
	c.fill("anna/", 2, 0)
	for i := range 500 * scale {
		w, err := c.at.server.service.Watches().Join(fsm.Prefix(fmt.Sprint("ben/", i)), nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(w.Leave)
	}
	time.Sleep(time.Second) // for the cleanup after the compaction and the revocation
	return c
}

// fill writes keys at one revision, and returns it.
func (c *costTrial) fill(prefix string, keys int, lease uint64) uint64 {
	puts := make([]*commandpb.Mutation, keys)
	for i := range puts {
		puts[i] = command.PutLeased(fmt.Append(nil, prefix, i), fmt.Append(nil, keys), lease)
	}
	c.change(command.Write(puts...))
	return c.at.Revision()
}

var inAngles = regexp.MustCompile(`<.*?>`)

func (c *costTrial) do(request string) {
	request = strings.ReplaceAll(strings.ReplaceAll(request, "OLD", fmt.Sprint(c.old)), "PAST", fmt.Sprint(c.past))
	request = inAngles.ReplaceAllStringFunc(request, func(text string) string { return b64(strings.Trim(text, "<>")) })
	parts := append(strings.Fields(request), "")
	r, w := httptest.NewRequestWithContext(c.t.Context(), parts[0], "http://localhost"+parts[1], strings.NewReader(parts[2])), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+c.token)
	if c.at.server.Handler(c.at.server.HTTP).ServeHTTP(w, r); w.Code >= 300 || strings.Contains(w.Body.String(), `"error"`) {
		c.t.Errorf("%s: got %d %s", request, w.Code, w.Body)
	}
}

func (c *costTrial) resumeWatch() {
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(c.t.Context(), rpctypes.TokenFieldNameGRPC, c.token))
	defer cancel()
	stream := must[pb.Watch_WatchClient](c.t)(pb.NewWatchClient(c.at.conn).Watch(ctx))
	create := &pb.WatchCreateRequest{Key: []byte("anna/"), RangeEnd: []byte("anna0"), StartRevision: etcdRevision(c.old + 1)}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv reports the error
	must[any](c.t)(stream.Recv())
	if r := must[*pb.WatchResponse](c.t)(stream.Recv()); len(r.Events) != 2 {
		c.t.Fatalf("got %v, want two events", r)
	}
}
