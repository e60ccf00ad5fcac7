package etcdapi

import (
	"context"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/node"
)

func names(members []*pb.Member) (all []string) {
	for _, m := range members {
		name := m.Name
		if m.IsLearner {
			name += " (learner)"
		}
		all = append(all, name)
	}
	slices.Sort(all)
	return all
}

// Members are listed, promoted and removed through any node.
func TestListPromoteAndRemoveMembers(t *testing.T) {
	nodes := startNodes(t, 3)
	n, last := nodes[1], nodes[0].server.MemberID("n2")
	if err := nodes[0].SetVoting(t.Context(), "n2", false); err != nil {
		t.Fatal(err)
	}
	list := must[*pb.MemberListResponse](t)(n.MemberList(t.Context(), &pb.MemberListRequest{Linearizable: true}))
	if got := names(list.Members); !slices.Equal(got, []string{"n0", "n1", "n2 (learner)"}) {
		t.Errorf("the members are %v", got)
	}
	for _, m := range list.Members {
		for _, other := range nodes {
			if other.ID() == m.Name && (m.ID != other.server.member() || !slices.Equal(m.ClientURLs, []string{"http://" + other.addr}) || !slices.Equal(m.PeerURLs, []string{"http://" + m.Name})) {
				t.Errorf("%s is %v", m.Name, m)
			}
		}
	}
	promote := func(ctx context.Context, id uint64) ([]*pb.Member, error) {
		r, err := n.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: id})
		return r.GetMembers(), err
	}
	if got := names(must[[]*pb.Member](t)(promote(t.Context(), last))); !slices.Equal(got, []string{"n0", "n1", "n2"}) {
		t.Errorf("members after the promotion: %v", got)
	}
	_, err := promote(t.Context(), last)
	wantError(t, "promoted twice", err, rpctypes.ErrGRPCMemberNotLearner)
	_, err = promote(t.Context(), 7)
	wantError(t, "promoting an unknown member", err, rpctypes.ErrGRPCMemberNotFound)
	removed := must[*pb.MemberRemoveResponse](t)(n.MemberRemove(t.Context(), &pb.MemberRemoveRequest{ID: last}))
	if got := names(removed.Members); !slices.Equal(got, []string{"n0", "n1"}) {
		t.Errorf("members after the removal: %v", got)
	}
	_, err = n.MemberRemove(t.Context(), &pb.MemberRemoveRequest{ID: last})
	wantError(t, "removed twice", err, rpctypes.ErrGRPCMemberNotFound)
}

// The last member cannot be removed.
func TestLastMemberCannotBeRemoved(t *testing.T) {
	n := startNodes(t, 1)[0]
	_, err := n.MemberRemove(t.Context(), &pb.MemberRemoveRequest{ID: idOf("n0")})
	wantError(t, "removing the last member", err, rpctypes.ErrGRPCMemberNotEnoughStarted)
}

// A follower lists each change as soon as it has answered.
func TestAddUpdateAndRemoveUnstartedMembers(t *testing.T) {
	n, ctx := startNodes(t, 2)[1], t.Context()
	unstarted := func() (all []*pb.Member) {
		return slices.DeleteFunc(must[*pb.MemberListResponse](t)(n.MemberList(ctx, &pb.MemberListRequest{})).Members, func(m *pb.Member) bool { return m.Name != "" })
	}
	for learner, notPromoted := range map[bool]error{true: rpctypes.ErrGRPCLearnerNotReady, false: rpctypes.ErrGRPCMemberNotLearner} {
		add := &pb.MemberAddRequest{PeerURLs: []string{"https://b:1", "https://[::1]:1"}, IsLearner: learner}
		added := must[*pb.MemberAddResponse](t)(n.MemberAdd(ctx, add))
		want := &pb.Member{ID: added.Member.ID, PeerURLs: add.PeerURLs, IsLearner: learner}
		if got := unstarted(); len(got) != 1 || !proto.Equal(got[0], want) || !proto.Equal(added.Member, want) || len(added.Members) != 3 {
			t.Fatalf("got %v and the list %v, want %v", added, got, want)
		}
		_, err := n.MemberAdd(ctx, add)
		wantError(t, "added twice", err, rpctypes.ErrGRPCPeerURLExist)
		_, err = n.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: want.ID})
		wantError(t, "promoted before its start", err, notPromoted)
		_, err = n.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: n.server.member(), PeerURLs: add.PeerURLs})
		wantError(t, "another member takes its URLs", err, rpctypes.ErrGRPCPeerURLExist)

		want.PeerURLs = []string{"http://c:1"}
		update := &pb.MemberUpdateRequest{ID: want.ID, PeerURLs: want.PeerURLs}
		must[any](t)(n.MemberUpdate(ctx, update))
		if got := unstarted(); len(got) != 1 || !proto.Equal(got[0], want) {
			t.Errorf("after the update: got %v, want %v", got, want)
		}
		must[any](t)(n.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: want.ID}))
		if got := unstarted(); len(got) != 0 {
			t.Errorf("after the removal: got %v", got)
		}
		_, err = n.MemberUpdate(ctx, update)
		wantError(t, "updated after the removal", err, rpctypes.ErrGRPCMemberNotFound)
	}
}

// A member that has begun to join is still listed once, as it was announced.
func TestJoiningMemberIsListedAsAnnounced(t *testing.T) {
	n, ctx := startNodes(t, 1)[0], t.Context()
	want := must[*pb.MemberAddResponse](t)(n.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{"http://b:1"}})).Member
	must[any](t)(n.Join(ctx, node.JoinRequest{ID: "b", RaftAddr: "b:1", Incarnation: 7, Announce: true}))
	got := must[*pb.MemberListResponse](t)(n.MemberList(ctx, &pb.MemberListRequest{})).Members
	if len(got) != 2 || !slices.ContainsFunc(got, func(m *pb.Member) bool { return proto.Equal(m, want) }) {
		t.Errorf("got %v, want the leader and %v", got, want)
	}
}

func TestRejectsInvalidPeerURLs(t *testing.T) {
	n := startNodes(t, 1)[0]
	for _, urls := range [][]string{
		nil,
		{""},
		{"a:1"},
		{"http://a"},
		{"http://a:1/path"},
		{"http://u@a:1"},
		{"unix://a:1"},
		{"http://a,b:1"},
		{"http://[fe80::1%25eth0]:1"},
		{"http://a:1", "%"},
		{"http://" + strings.Repeat("a", node.MaxURLs) + ":1"},
	} {
		_, err := n.MemberAdd(t.Context(), &pb.MemberAddRequest{PeerURLs: urls})
		wantError(t, "adding "+strings.Join(urls, " "), err, rpctypes.ErrGRPCMemberBadURLs)
		_, err = n.MemberUpdate(t.Context(), &pb.MemberUpdateRequest{ID: n.server.member(), PeerURLs: urls})
		wantError(t, "updating to "+strings.Join(urls, " "), err, rpctypes.ErrGRPCMemberBadURLs)
	}
}
