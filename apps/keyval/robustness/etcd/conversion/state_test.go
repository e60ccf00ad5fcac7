//go:build linux && long

package conversion

import (
	"context"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// A state is all that a client can learn from a member, as lines of text.
type state struct {
	lines               []string
	revision, compacted int64
	keys, leases, users int
	seeksCompaction     bool
}

func (s *state) add(format string, args ...any) {
	s.lines = append(s.lines, fmt.Sprintf(format, args...))
}

func show(kv *mvccpb.KeyValue) string {
	return fmt.Sprintf("%q=%q created %d modified %d version %d lease %x",
		kv.GetKey(), kv.GetValue(), kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetLease())
}

var everything = []byte{0}

// read returns a member's state. Its history begins after the compaction in like, or after its own if
// like is nil.
func (c *cluster) read(m *member, like *state) (s *state) {
	c.t.Helper()
	c.await(m, "its state is read", func(ctx context.Context) error {
		s = &state{seeksCompaction: like == nil}
		if like != nil {
			s.compacted = like.compacted
		}
		for _, part := range []func(context.Context, *member) error{s.readKeys, s.readHistory, s.readLeases, s.readUsers, s.readMembers} {
			if err := part(ctx, m); err != nil {
				return err
			}
		}
		return nil
	})
	return s
}

func (s *state) readKeys(ctx context.Context, m *member) error {
	r, err := pb.NewKVClient(m.Conn).Range(ctx, &pb.RangeRequest{Key: everything, RangeEnd: everything})
	s.revision, s.keys = r.GetHeader().GetRevision(), len(r.GetKvs())
	s.add("revision %d", s.revision)
	for _, kv := range r.GetKvs() {
		s.add("key %s", show(kv))
	}
	return err
}

// readHistory watches from the first revision after the compaction, and reads the keys there.
func (s *state) readHistory(ctx context.Context, m *member) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	first := max(s.compacted, 1) + 1
	if first > s.revision {
		return nil
	}
	stream, err := pb.NewWatchClient(m.Conn).Watch(ctx)
	if err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{Key: everything, RangeEnd: everything, StartRevision: first, PrevKv: true}
	if s.seeksCompaction && s.compacted == 0 {
		create.StartRevision = 1 // etcd accepts a watch from the revision of its compaction, which may be 2
	}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		return err
	}
	for seen := int64(0); seen < s.revision; {
		r, err := stream.Recv()
		switch {
		case err != nil:
			return err
		case r.GetCompactRevision() > 0 && s.compacted == 0:
			s.compacted = r.GetCompactRevision()
			return s.readHistory(ctx, m)
		case r.GetCanceled():
			s.add("a watch from revision %d is canceled: %v", first, r)
			return nil
		}
		for _, e := range r.GetEvents() {
			seen = e.GetKv().GetModRevision()
			s.add("event %v %s, after %s", e.GetType(), show(e.GetKv()), show(e.GetPrevKv()))
		}
	}
	r, err := pb.NewKVClient(m.Conn).Range(ctx, &pb.RangeRequest{Key: everything, RangeEnd: everything, Revision: first})
	for _, kv := range r.GetKvs() {
		s.add("at revision %d, key %s", first, show(kv))
	}
	return err
}

func (s *state) readLeases(ctx context.Context, m *member) error {
	api := pb.NewLeaseClient(m.Conn)
	list, err := api.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	s.leases = len(list.GetLeases())
	for _, listed := range list.GetLeases() {
		l, err := api.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: listed.GetID(), Keys: true})
		if err != nil {
			return err
		}
		slices.SortFunc(l.GetKeys(), slices.Compare)
		s.add("lease %x for %d seconds, with %q", l.GetID(), l.GetGrantedTTL(), l.GetKeys())
	}
	return err
}

func (s *state) readUsers(ctx context.Context, m *member) error {
	api := pb.NewAuthClient(m.Conn)
	userList, err := api.UserList(ctx, &pb.AuthUserListRequest{})
	if err != nil {
		return err
	}
	s.users = len(userList.GetUsers())
	for _, name := range userList.GetUsers() {
		u, err := api.UserGet(ctx, &pb.AuthUserGetRequest{Name: name})
		if err != nil {
			return err
		}
		s.add("user %s with %q", name, slices.Sorted(slices.Values(u.GetRoles())))
		for _, password := range passwords {
			_, err := api.Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: password})
			if text := rpctypes.ErrorDesc(err); err != nil && !strings.Contains(text, "authentication") {
				return err
			}
			s.add("login of %s with %s: %v", name, password, rpctypes.Error(err))
		}
	}
	roleList, err := api.RoleList(ctx, &pb.AuthRoleListRequest{})
	for _, name := range slices.DeleteFunc(roleList.GetRoles(), func(name string) bool { return name == "root" }) { // keyval does not list it
		r, err := api.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: name})
		if err != nil {
			return err
		}
		s.add("role %s", name)
		for _, p := range r.GetPerm() {
			s.add("role %s may %v from %q to %q", name, p.GetPermType(), p.GetKey(), p.GetRangeEnd())
		}
	}
	return err
}

// readMembers omits those that never started, as the conversion does.
func (s *state) readMembers(ctx context.Context, m *member) error {
	list, err := pb.NewClusterClient(m.Conn).MemberList(ctx, &pb.MemberListRequest{})
	for _, listed := range list.GetMembers() {
		if listed.GetName() != "" {
			s.add("member %x %s at %v, learner %t", listed.GetID(), listed.GetName(), listed.GetPeerURLs(), listed.GetIsLearner())
		}
	}
	return err
}

// diff returns the lines that only one state has. Events must also be in the same order.
func diff(got, want *state) string {
	var b strings.Builder
	for sign, pair := range map[string][2]*state{"only keyval": {got, want}, "only etcd": {want, got}} {
		for _, line := range pair[0].lines {
			if !slices.Contains(pair[1].lines, line) {
				fmt.Fprintf(&b, "%s: %s\n", sign, line)
			}
		}
	}
	events := func(s *state) []string {
		return slices.DeleteFunc(slices.Clone(s.lines), func(line string) bool { return !strings.HasPrefix(line, "event ") })
	}
	if b.Len() == 0 && !slices.Equal(events(got), events(want)) {
		return fmt.Sprintf("the events are\n%s\nwant\n%s", strings.Join(events(got), "\n"), strings.Join(events(want), "\n"))
	}
	return b.String()
}
