package etcdapi

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/core/watch"
)

var update = flag.Bool("update", false, "rewrite testdata/errors.golden")

// An errorSource is a set of places at which an error can arise.
type errorSource int

const (
	fromRequest errorSource = 1 << iota // any step of an HTTP request
	fromBarrier                         // the wait before an HTTP read
	fromCommand                         // the state machine, for an HTTP write
	fromEtcd                            // any step of a call of etcd's API

	fromRaft  = fromRequest | fromBarrier | fromEtcd
	fromState = fromCommand | fromEtcd
	fromRules = fromRequest | fromCommand | fromEtcd
)

type errorCase struct {
	name string
	from errorSource
	err  error
}

func errorCases() []errorCase {
	both := func(a, b error) error { return fmt.Errorf("%w: %w", a, b) }
	leader := node.Peer{ID: "n1", RaftAddr: "n1:1", HTTPAddr: "n1:2"}
	notServed := func(r leaderlink.Reason) error {
		return &leaderlink.NotServedError{Leader: leader, Reason: r, Cause: context.DeadlineExceeded}
	}
	keys := fsm.KeyList{Count: 1, Keys: []string{"a"}}
	all := []errorCase{
		{"an unknown error", fromRaft | fromCommand, errors.New("unknown")},
		{"context.Canceled", fromRaft, context.Canceled},
		{"context.DeadlineExceeded", fromRaft, context.DeadlineExceeded},

		{"node.ErrUnknownOutcome", fromRaft, node.ErrUnknownOutcome},
		{"node.ErrUnknownOutcome after a timeout", fromRaft, both(node.ErrUnknownOutcome, context.DeadlineExceeded)},
		{"node.ErrUnknownOutcome without a leader", fromRaft, both(node.ErrUnknownOutcome, node.ErrNoLeader)},
		{"node.ErrUnknownOutcome at a shutdown", fromRaft, both(node.ErrUnknownOutcome, node.ErrClosed)},
		{"node.ErrNoLeader", fromRaft, node.ErrNoLeader},
		{"node.ErrBusy", fromRaft, node.ErrBusy},
		{"node.ErrClosed", fromRaft, node.ErrClosed},
		{"node.ErrNotCaughtUp", fromRaft, node.ErrNotCaughtUp},
		{"node.ErrTooStale", fromRaft, node.ErrTooStale},
		{"node.ErrRevisionNotReached", fromBarrier | fromEtcd, node.ErrRevisionNotReached},
		{"node.ErrNoCopy", fromRaft, node.ErrNoCopy},
		{"node.ErrNoCopy after a timeout", fromRaft, both(node.ErrNoCopy, context.DeadlineExceeded)},
		{"node.NotLeaderError", fromRaft, &node.NotLeaderError{Leader: leader}},
		{"node.LeaderlessError", fromRaft, &node.LeaderlessError{}},
		{"node.LeaderlessError behind a leader", fromRaft, &node.LeaderlessError{Behind: true}},

		{"leaderlink.Unreachable", fromRaft, notServed(leaderlink.Unreachable)},
		{"leaderlink.NoAddress", fromRaft, notServed(leaderlink.NoAddress)},
		{"leaderlink.OtherCluster", fromRaft, notServed(leaderlink.OtherCluster)},
		{"leaderlink.NotKeyval", fromRaft, notServed(leaderlink.NotKeyval)},
		{"leaderlink.TooLong", fromRaft, notServed(leaderlink.TooLong)},
		{"leaderlink.RestoredError", fromBarrier | fromEtcd, &leaderlink.RestoredError{Asked: 9, Newest: 7}},
		{"ratelimit.ExceededError", fromRaft, &ratelimit.ExceededError{After: 3 * time.Second}},
		{"ratelimit.ExceededError at once", fromRaft, &ratelimit.ExceededError{AtOnce: true}},
		{"watch.ErrClosed", fromEtcd, watch.ErrClosed},
		{"watch.ErrTooMany", fromEtcd, watch.ErrTooMany},

		{"service.ErrAbandoned", fromRaft, service.ErrAbandoned},
		{"service.ErrUnauthenticated", fromRules, service.ErrUnauthenticated},
		{"service.ErrCertificate", fromRules, both(credentials.ErrInvalid, service.ErrCertificate)},
		{"service.Error for bad credentials", fromRules, &service.Error{Code: api.CodeUnauthorized, Detail: "why"}},
		{"service.Error for misplaced credentials", fromRules, &service.Error{Code: api.CodeUnsupportedHeader, Detail: "why"}},
		{"service.Error for a forbidden call", fromRules, &service.Error{Code: api.CodeForbidden, Detail: "why"}},
		{"service.Error for a busy node", fromRules, &service.Error{Code: api.CodeBusy, Detail: "why"}},
		{"service.Error for an insecure cluster", fromRules, &service.Error{Code: api.CodeNotSecured, Detail: "why"}},
		{"service.Error for a missing root", fromRules, &service.Error{Code: api.CodeNoRoot, Detail: "why"}},
		{"service.Error for a missing API", fromRules, &service.Error{Code: api.CodeNotFound, Detail: "why"}},

		{"command.ErrTooNew", fromRules, command.ErrTooNew},
		{"credentials.ErrInvalid", fromRules, credentials.ErrInvalid},
		{"credentials.ErrExpired", fromRules, credentials.ErrExpired},
		{"credentials.ErrJoinOnly", fromRules, credentials.ErrJoinOnly},
		{"credentials.ErrPassword", fromRules, credentials.ErrPassword},
		{"credentials.ErrHash", fromRules, credentials.ErrHash},
		{"credentials.ThrottledError", fromRules, &credentials.ThrottledError{After: 3 * time.Second}},
		{"access.ErrName", fromRules, access.ErrName},
		{"access.ErrUserExists", fromRules, access.ErrUserExists},
		{"access.ErrNoUser", fromRules, access.ErrNoUser},
		{"access.ErrRoleExists", fromRules, access.ErrRoleExists},
		{"access.ErrNoRole", fromRules, access.ErrNoRole},
		{"access.ErrRootRole", fromRules, access.ErrRootRole},
		{"access.ErrPermission", fromRules, access.ErrPermission},
		{"access.ErrNotGranted", fromRules, access.ErrNotGranted},
		{"access.ErrNoToken", fromRules, access.ErrNoToken},
		{"access.ErrNoRoot", fromRules, access.ErrNoRoot},
		{"access.ErrTooMany", fromRules, access.ErrTooMany},
		{"access.ErrRevoked", fromRules, access.ErrRevoked},
		{"access.ErrUserGone", fromRules, access.ErrUserGone},
		{"access.DeniedError", fromRules, &access.DeniedError{User: "ann", From: "a"}},

		{"fsm.ErrNotOwner", fromRules, fsm.ErrNotOwner},
		{"fsm.ErrEmptyKey", fromState, fsm.ErrEmptyKey},
		{"fsm.ErrTooLarge", fromState, fsm.ErrTooLarge},
		{"fsm.ErrTooMany", fromState, fsm.ErrTooMany},
		{"fsm.ErrAnswerTooLarge", fromState, fsm.ErrAnswerTooLarge},
		{"fsm.ErrMessage", fromState, fsm.ErrMessage},
		{"fsm.ErrRevertTooLarge", fromState, fsm.ErrRevertTooLarge},
		{"fsm.ErrNoKey", fromState, fsm.ErrNoKey},
		{"fsm.ErrLeaseExists", fromState, fsm.ErrLeaseExists},
		{"fsm.ErrNoLease", fromState, fsm.ErrNoLease},
		{"fsm.ErrRenewed", fromState, fsm.ErrRenewed},
		{"fsm.ErrTTL", fromState, fsm.ErrTTL},
		{"fsm.ErrFull", fromState, fsm.ErrFull},
		{"fsm.PrefixFullError", fromState, &fsm.PrefixFullError{Prefix: "a/", MaxKeys: 1}},
		{"fsm.ErrQuota", fromState, fsm.ErrQuota},
		{"fsm.ErrNoQuota", fromState, fsm.ErrNoQuota},
		{"fsm.ErrNoArchive", fromState, fsm.ErrNoArchive},
		{"fsm.ErrTooManyArchives", fromState, fsm.ErrTooManyArchives},
		{"fsm.ErrNoSession", fromState, fsm.ErrNoSession},
		{"fsm.ErrAcknowledged", fromState, fsm.ErrAcknowledged},
		{"fsm.ErrUnacknowledged", fromState, fsm.ErrUnacknowledged},
		{"fsm.ErrForgotten", fromState, fsm.ErrForgotten},
		{"fsm.ErrAnswerGone", fromState, fsm.ErrAnswerGone},
		{"fsm.ErrReused", fromState, fsm.ErrReused},
		{"fsm.ErrStaged", fromState, fsm.ErrStaged},
		{"fsm.ErrBackup", fromState, both(fsm.ErrBackup, fsm.ErrSnapshot)},
		{"fsm.ErrUnknownCommand", fromState, fsm.ErrUnknownCommand},
		{"fsm.ErrOtherCluster", fromState, fsm.ErrOtherCluster},
		{"fsm.ErrNoMemberID", fromState, fsm.ErrNoMemberID},
		{"fsm.ErrRemoved", fromState, fsm.ErrRemoved},
		{"fsm.ErrMemberTooOld", fromState, fsm.ErrMemberTooOld},
		{"fsm.ErrSetting", fromState, fsm.ErrSetting},
		{"fsm.ErrEncryptionStep", fromState, fsm.ErrEncryptionStep},
		{"fsm.ErrMinVersion", fromState, fsm.ErrMinVersion},
		{"fsm.ErrFutureRevision", fromState | fromRequest, fsm.ErrFutureRevision},
		{"fsm.CompactedError", fromState | fromRequest, &fsm.CompactedError{Oldest: 7}},
		{"fsm.BeforeHistoryError", fromCommand | fromRequest, &fsm.BeforeHistoryError{Revision: 7, Time: time.Unix(1e9, 0)}},
		{"fsm.BeforeHistoryError without a history", fromCommand | fromRequest, &fsm.BeforeHistoryError{}},
		{"fsm.RestoredError", fromCommand | fromRequest, &fsm.RestoredError{}},
		{"fsm.RestoredError from another cluster", fromCommand | fromRequest, &fsm.RestoredError{Foreign: true}},
		{"fsm.ChangedError", fromCommand, &fsm.ChangedError{KeyList: keys}},
		{"fsm.IncompleteError", fromCommand | fromRequest, &fsm.IncompleteError{KeyList: keys}},
	}
	for _, code := range []string{
		"invalid_join", "id_clash", "address_clash", "other_cluster", "unreachable", "removed",
		"too_old", "not_a_member", "would_lose_quorum", "last_voter", "drained", "behind",
	} {
		all = append(all, errorCase{"node.Refusal " + code, fromRequest | fromEtcd, &node.Refusal{Code: code, Detail: "why"}})
	}
	for _, code := range []int{400, 401, 413, 503, 504} {
		all = append(all, errorCase{fmt.Sprint("service.AnswerError ", code), fromEtcd, &service.AnswerError{Status: code}})
	}
	return all
}

// failingNode fails three kinds of requests with err.
type failingNode struct {
	*node.Node
	err error
}

func (n *failingNode) GetAt([]byte, uint64) (node.Read, error) { return node.Read{}, n.err }

func (n *failingNode) ReadIndex(context.Context) (uint64, error) { return 0, n.err }

func (n *failingNode) Propose(context.Context, *commandpb.Command) (fsm.Result, error) {
	return fsm.Result{Err: n.err}, nil
}

// Programs depend on the code and the status of each error in both APIs, and etcd's clients also on its text.
// A line of the golden file must never change; -update is for new errors. ERROR stands for the error's own text.
func TestErrorsOfBothAPIs(t *testing.T) {
	n := &failingNode{Node: startNodes(t, 1)[0].Node}
	s, h := testOptions{}.start(n)
	defer s.Close()
	defer h.Close()
	var got strings.Builder
	for _, c := range errorCases() {
		n.err = c.err
		line := func(label, text string) {
			fmt.Fprintf(&got, "\t%-8s %s\n", label, strings.Replace(text, ": "+c.err.Error(), ": ERROR", 1))
		}
		got.WriteString(c.name + "\n")
		if c.from&fromRequest != 0 {
			line("request", describeResponse(t, h, http.MethodGet, "/key/a?rev=1&consistency=stale"))
		}
		if c.from&fromBarrier != 0 {
			line("barrier", describeResponse(t, h, http.MethodGet, leaderlink.PathReadIndex))
		}
		if c.from&fromCommand != 0 {
			line("command", describeResponse(t, h, http.MethodDelete, "/key/a"))
		}
		if c.from&fromEtcd != 0 {
			line("gRPC", describeStatus(asStatus(c.err)))
		}
	}
	const file = "testdata/errors.golden"
	if *update {
		if err := os.WriteFile(file, []byte(got.String()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	gotLines, wantLines := strings.Split(got.String(), "\n"), strings.Split(string(golden), "\n")
	if len(gotLines) != len(wantLines) {
		t.Fatalf("got %d lines, want the %d of %s", len(gotLines), len(wantLines), file)
	}
	for i, want := range wantLines {
		if gotLines[i] != want {
			t.Errorf("%s:%d:\n got %s\nwant %s", file, i+1, gotLines[i], want)
		}
	}
}

// describeResponse returns the status, the code, the other fields and the detail of a failed request.
func describeResponse(t *testing.T, h http.Handler, method, target string) string {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, target, nil))
	var p api.Problem
	var fields map[string]any
	if err := errors.Join(json.Unmarshal(w.Body.Bytes(), &p), json.Unmarshal(w.Body.Bytes(), &fields)); err != nil {
		t.Fatalf("%s %s: %v", method, target, err)
	}
	for _, name := range []string{"type", "title", "status", "code", "detail"} {
		delete(fields, name)
	}
	if after := w.Header().Get("Retry-After"); after != "" {
		fields["Retry-After"] = after
	}
	return fmt.Sprintf("%d %s %s: %s", w.Code, p.Code, strings.TrimPrefix(fmt.Sprint(fields), "map"), p.Detail)
}

// describeStatus returns the code of a status, how it counts as a lost write, and its text.
func describeStatus(err error) string {
	lost, refused := whyLost(err)
	if refused {
		lost += " refused"
	}
	return fmt.Sprintf("%s [%s]: %s", status.Code(err), lost, status.Convert(err).Message())
}
