//go:build long

package differential

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// run sends a sequence of requests to both etcd and keyval.
type run struct {
	*random
	t       *testing.T
	seed    uint64
	etcd    *node
	keyval  []*node // the running nodes
	history history
	watches []*watching
	allowed map[string]int // how often keyval differed for each known reason
	began   time.Time
}

func newRun(t *testing.T, seed, part uint64, etcd *node, keyval []*node) *run {
	return &run{
		random: newRandom(seed, part), t: t, seed: seed, etcd: etcd, keyval: slices.Clone(keyval),
		allowed: map[string]int{}, began: time.Now(),
	}
}

// errNotSent is the answer to a request that is known to leave different states.
var errNotSent = errors.New("not sent")

// client is the sender of a request: anonymous, or a user with a token for each server.
type client struct{ name, etcd, keyval string }

// nobody is an anonymous client of a secured cluster.
var nobody = client{name: "nobody"}

// send sends a request to etcd and to a node of keyval, and compares the answers.
func (r *run) send(to *node, c call, json bool, by client) (want answer) {
	r.t.Helper()
	if d := knownBefore(r, c, by); d != nil {
		r.allowed[d.what]++
		return answer{err: errNotSent}
	}
	json = json && c.path() != ""
	if mayReadOld(c) {
		to.catchUp(r.t)
	}
	want = r.etcd.do(r.t.Context(), c, sender{json, by.etcd})
	if want.err != nil && !isRefusal(want.err) {
		r.t.Skipf("etcd does not answer %s: %v", c.name(), want.err)
	}
	got, repeated := r.sendAgain(to, c, sender{json, by.keyval}, want)
	number := len(r.history)
	changed := want.revision() > r.revision || want.err == nil && slices.Contains(changing, c.name())
	r.history = append(r.history, &sent{number, to.ID, c, want, changed})
	r.revision = max(r.revision, want.revision())
	if repeated || r.accepts(c, want, got) {
		return want
	}
	encoding := "gRPC"
	if json {
		encoding = "JSON"
	}
	wanted, received := difference(want, got)
	r.t.Errorf("request %d, %s by %s to %s%s:\n got %s\nwant %s\nrequest: %s\nthe last changes before it:\n%s\n%s",
		number, c.name(), encoding, to.ID, as(by), received, wanted, short(c.request), r.history[:number].about(c, 6), r.again())
	r.compareState(by)
	return want
}

// changing are the methods that change state without a new revision.
var changing = []string{
	"Lease.LeaseGrant", "Lease.LeaseRevoke", "Auth.UserAdd", "Auth.UserDelete", "Auth.UserGrantRole", "Auth.UserRevokeRole",
	"Auth.RoleAdd", "Auth.RoleDelete", "Auth.RoleGrantPermission", "Auth.RoleRevokePermission",
}

func as(by client) string {
	if by.name == "" {
		return ""
	}
	return " as " + by.name
}

// accepts reports whether keyval's answer matches etcd's, or differs for a known reason.
func (r *run) accepts(c call, want, got answer) bool {
	if same(c, want, got) {
		return true
	}
	d := knownAfter(c, want, got)
	if d != nil {
		r.allowed[d.what]++
	}
	return d != nil
}

// again returns the command that repeats the run.
func (r *run) again() string {
	return "run it again: go test -tags long -run '" + r.t.Name() + "' ./differential -seed " + strconv.FormatUint(r.seed, 10)
}

// sendAgain retries a request to keyval until a leader answers. A change that took effect without a
// response is not repeated. repeated reports that the answer may differ because of a retry.
func (r *run) sendAgain(to *node, c call, as sender, want answer) (got answer, repeated bool) {
	ctx, cancel := context.WithTimeout(r.t.Context(), patience)
	defer cancel()
	for {
		got = to.do(ctx, c, as)
		if got.err == nil || isRefusal(got.err) {
			return got, repeated && !same(c, want, got)
		}
		if ctx.Err() != nil {
			r.t.Fatalf("%s does not answer %s: %v", to.ID, c.name(), got.err)
		}
		repeated = true
		to.catchUp(r.t)
		if now := to.do(ctx, callOf("Auth.AuthStatus", &pb.AuthStatusRequest{}), sender{}); want.revision() > r.revision && now.revision() >= want.revision() {
			return got, true
		}
	}
}

// mayReadOld reports whether a node may answer a request from a stale state, as etcd may.
func mayReadOld(c call) bool {
	return anyMessage(c, func(q *pb.RangeRequest) bool { return q.Serializable }) ||
		anyMessage(c, func(t *pb.TxnRequest) bool { return len(t.Success)+len(t.Failure) == 0 })
}

// compareState ends the test if etcd and keyval do not have the same keys, leases, users and roles.
func (r *run) compareState(by client) {
	r.t.Helper()
	for _, c := range []call{
		callOf("KV.Range", &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}),
		callOf("Lease.LeaseLeases", &pb.LeaseLeasesRequest{}),
		callOf("Auth.UserList", &pb.AuthUserListRequest{}),
		callOf("Auth.RoleList", &pb.AuthRoleListRequest{}),
	} {
		want := r.etcd.do(r.t.Context(), c, sender{token: by.etcd})
		for _, n := range r.keyval {
			if got := n.do(r.t.Context(), c, sender{token: by.keyval}); !r.accepts(c, want, got) {
				wanted, received := difference(want, got)
				r.t.Fatalf("after %d requests, %s answers %s:\n got %s\nwant %s\n%s", len(r.history), n.ID, c.name(), received, wanted, r.again())
			}
		}
	}
}

// report logs what was compared.
func (r *run) report() {
	took := time.Since(r.began)
	r.t.Logf("%d requests in %s, %.0f a second", len(r.history), took.Round(time.Millisecond), float64(len(r.history))/took.Seconds())
	for _, what := range slices.Sorted(maps.Keys(r.allowed)) {
		r.t.Logf("known difference, %d times: %s", r.allowed[what], what)
	}
}
