package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
)

// member returns this node's id.
func (s *Server) member() uint64 {
	return s.node.EtcdID()
}

// MemberID returns the id that etcd's API gives the named member.
func (s *Server) MemberID(name string) uint64 {
	for _, m := range s.node.Cluster().Members {
		if m.ID == name {
			return MemberID(m)
		}
	}
	return idOf(name)
}

// MemberID returns the id under which the API lists a member, and etcd's metrics name it.
func MemberID(m node.Member) uint64 { return cmp.Or(m.EtcdID, idOf(m.ID)) }

// membersHeader returns the header for membership responses, which have no revision.
func (s *Server) membersHeader() *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: s.cluster, MemberId: s.member(), RaftTerm: s.node.Term()}
}

// members returns the cluster's members as this node knows them. As in etcd, they are sorted by id, and
// an announced member has no name and no client URLs until it has caught up.
func (s *Server) members(ctx context.Context) (all []*pb.Member) {
	c := s.node.Cluster()
	for _, m := range c.Members {
		if _, announced := announcementOf(c, m.EtcdID); announced || m.Joining && m.EtcdID == 0 {
			continue
		}
		listed := &pb.Member{
			ID: MemberID(m), Name: m.ID, IsLearner: m.Role == node.RoleNonvoter,
			PeerURLs: urlsOf(ctx, m.RaftAddr), ClientURLs: urlsOf(ctx, m.HTTPAddr),
		}
		if m.PeerURLs != "" {
			listed.PeerURLs = strings.Split(m.PeerURLs, ",")
		}
		if m.ClientURLs != "" {
			listed.ClientURLs = strings.Split(s.withSchemeInUse(m.ClientURLs), ",")
		}
		all = append(all, listed)
	}
	for _, a := range c.Announced {
		all = append(all, &pb.Member{ID: a.ID, PeerURLs: a.PeerURLs, IsLearner: a.Learner})
	}
	slices.SortFunc(all, func(a, b *pb.Member) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// withSchemeInUse corrects client URLs in a cluster that keyval secure has switched to TLS, whose
// members keep their flags.
func (s *Server) withSchemeInUse(urls string) string {
	if e := s.node.State().Encryption(); e.Authority != "" && e.Step == commandpb.Encryption_ENCRYPTION_REQUIRED {
		return strings.ReplaceAll(urls, "http://", "https://")
	}
	return urls
}

func announcementOf(c node.Cluster, id uint64) (a node.Announcement, found bool) {
	if at := slices.IndexFunc(c.Announced, func(a node.Announcement) bool { return a.ID == id }); at >= 0 {
		return c.Announced[at], true
	}
	return a, false
}

// urlsOf returns an address as a URL with the scheme that the client used for this node. An
// unknown address has no URL, like an etcd member that has not started.
func urlsOf(ctx context.Context, addr string) []string {
	switch {
	case addr == "":
		return nil
	case overTLS(ctx):
		return []string{"https://" + addr}
	}
	return []string{"http://" + addr}
}

// MemberList implements pb.ClusterServer.
func (s *Server) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if r.Linearizable { // otherwise it must work without a quorum, also after a restart
		if err := s.barrierOrLeader(ctx, false); err != nil {
			return nil, err
		}
	}
	members := s.members(ctx)
	if len(members) == 0 { // this node is joining
		return nil, node.ErrNotCaughtUp
	}
	return &pb.MemberListResponse{Header: s.membersHeader(), Members: members}, nil
}

// memberOf returns the member with the given etcd id.
func (s *Server) memberOf(id uint64) (node.Member, error) {
	for _, m := range s.node.Cluster().Members {
		if MemberID(m) == id {
			return m, nil
		}
	}
	return node.Member{}, rpctypes.ErrGRPCMemberNotFound
}

// MemberAdd implements pb.ClusterServer. It only announces the member, which does not count toward the
// quorum until it has started and caught up.
func (s *Server) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	urls, err := s.checkURLChange(r.PeerURLs)
	if err != nil {
		return nil, err
	}
	done, err := s.service.MayJoin() // an installer would wait in vain for a node that cannot join
	if err != nil {
		return nil, err
	}
	defer done()
	id, err := s.node.AnnounceMember(ctx, node.Announcement{PeerURLs: urls, Learner: r.IsLearner})
	if err != nil {
		return nil, err
	}
	added := &pb.Member{ID: id, PeerURLs: urls, IsLearner: r.IsLearner}
	return &pb.MemberAddResponse{Header: s.membersHeader(), Member: added, Members: s.members(ctx)}, nil
}

// MemberUpdate implements pb.ClusterServer.
func (s *Server) MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	urls, err := s.checkURLChange(r.PeerURLs)
	if err != nil {
		return nil, err
	}
	if err := s.node.SetPeerURLs(ctx, r.ID, urls); err != nil {
		return nil, err
	}
	return &pb.MemberUpdateResponse{Header: s.membersHeader(), Members: s.members(ctx)}, nil
}

// checkURLChange returns the peer URLs of a request, if they are valid and this node can store them.
func (s *Server) checkURLChange(given []string) (urls []string, err error) {
	for _, text := range given {
		text = strings.TrimSpace(text)
		if !isPeerURL(text) {
			return nil, rpctypes.ErrGRPCMemberBadURLs
		}
		urls = append(urls, text)
	}
	if len(urls) == 0 || len(strings.Join(urls, ",")) > node.MaxURLs {
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	return urls, s.requireLeadership()
}

// isPeerURL reports whether text is http://HOST:PORT or https://HOST:PORT.
func isPeerURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || text != u.Scheme+"://"+u.Host || strings.Contains(text, ",") {
		return false
	}
	_, _, err = net.SplitHostPort(u.Host)
	return err == nil
}

// MemberRemove implements pb.ClusterServer.
func (s *Server) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	if err := s.requireLeadership(); err != nil { // the leader knows all members
		return nil, err
	}
	if err := s.node.RemoveByEtcdID(ctx, r.ID); err != nil {
		return nil, err
	}
	return &pb.MemberRemoveResponse{Header: s.membersHeader(), Members: s.members(ctx)}, nil
}

// MemberPromote implements pb.ClusterServer.
func (s *Server) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	if err := s.requireLeadership(); err != nil {
		return nil, err
	}
	if err := s.barrier(ctx, false); err != nil { // a new leader may not know all members yet
		return nil, err
	}
	a, announced := announcementOf(s.node.Cluster(), r.ID)
	m, err := s.memberOf(r.ID)
	switch {
	case announced && !a.Learner:
		return nil, rpctypes.ErrGRPCMemberNotLearner
	case announced, m.Joining:
		return nil, rpctypes.ErrGRPCLearnerNotReady
	case err != nil:
		return nil, err
	case m.Role != node.RoleNonvoter:
		return nil, rpctypes.ErrGRPCMemberNotLearner
	}
	err = s.node.SetVoting(ctx, m.ID, true)
	var refused *node.Refusal
	if errors.As(err, &refused) && (refused.Code == api.RefusedBehind || refused.Code == api.RefusedUnreachable) {
		return nil, rpctypes.ErrGRPCLearnerNotReady
	}
	if err != nil {
		return nil, err
	}
	return &pb.MemberPromoteResponse{Header: s.membersHeader(), Members: s.members(ctx)}, nil
}

// changesOtherMember reports whether a request changes the members, without removing this node.
func (s *Server) changesOtherMember(request proto.Message) bool {
	switch r := request.(type) {
	case *pb.MemberAddRequest, *pb.MemberUpdateRequest, *pb.MemberPromoteRequest:
		return true
	case *pb.MemberRemoveRequest:
		return r.ID != s.member()
	}
	return false
}
