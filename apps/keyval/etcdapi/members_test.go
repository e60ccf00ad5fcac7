package etcdapi

import (
	"context"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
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
	n := nodes[1]
	if err := nodes[0].SetVoting(t.Context(), "n2", false); err != nil {
		t.Fatal(err)
	}
	list := must[*pb.MemberListResponse](t)(n.MemberList(t.Context(), &pb.MemberListRequest{Linearizable: true}))
	if got := names(list.Members); !slices.Equal(got, []string{"n0", "n1", "n2 (learner)"}) {
		t.Errorf("the members are %v", got)
	}
	for _, m := range list.Members {
		for _, other := range nodes {
			if other.ID() == m.Name && (m.ID != idOf(m.Name) || !slices.Equal(m.ClientURLs, []string{"http://" + other.addr}) || !slices.Equal(m.PeerURLs, []string{"http://" + m.Name})) {
				t.Errorf("%s is %v", m.Name, m)
			}
		}
	}
	promote := func(ctx context.Context, id uint64) ([]*pb.Member, error) {
		r, err := n.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: id})
		return r.GetMembers(), err
	}
	if got := names(must[[]*pb.Member](t)(promote(t.Context(), idOf("n2")))); !slices.Equal(got, []string{"n0", "n1", "n2"}) {
		t.Errorf("members after the promotion: %v", got)
	}
	_, err := promote(t.Context(), idOf("n2"))
	wantError(t, "promoted twice", err, rpctypes.ErrGRPCMemberNotLearner)
	_, err = promote(t.Context(), 7)
	wantError(t, "promoting an unknown member", err, rpctypes.ErrGRPCMemberNotFound)
	removed := must[*pb.MemberRemoveResponse](t)(n.MemberRemove(t.Context(), &pb.MemberRemoveRequest{ID: idOf("n2")}))
	if got := names(removed.Members); !slices.Equal(got, []string{"n0", "n1"}) {
		t.Errorf("members after the removal: %v", got)
	}
	_, err = n.MemberRemove(t.Context(), &pb.MemberRemoveRequest{ID: idOf("n2")})
	wantError(t, "removed twice", err, rpctypes.ErrGRPCMemberNotFound)
}

// The last member cannot be removed.
func TestLastMemberCannotBeRemoved(t *testing.T) {
	n := startNodes(t, 1)[0]
	_, err := n.MemberRemove(t.Context(), &pb.MemberRemoveRequest{ID: idOf("n0")})
	wantError(t, "removing the last member", err, rpctypes.ErrGRPCMemberNotEnoughStarted)
}
