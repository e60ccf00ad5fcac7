package etcdsource

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
)

// askTimeout limits a request for a member's status, and hashTimeout one for its hash, for which it
// reads all keys. A snapshot may pause for as long as the latter.
const (
	askTimeout  = 10 * time.Second
	hashTimeout = 2 * time.Minute
)

// Survey asks a running etcd for its members, and each of them for its status and its hash. The member
// that c leads to is first.
func (c Config) Survey(ctx context.Context) (_ []etcddata.Status, err error) {
	first, err := newServer(c)
	if err != nil {
		return nil, err
	}
	var list *pb.MemberListResponse
	servers := []*server{first}
	defer func() {
		for _, s := range servers {
			if s != nil {
				err = errors.Join(err, s.Close())
			}
		}
	}()
	err = first.tryFor(ctx, askTimeout, func(ctx context.Context) (err error) {
		list, err = pb.NewClusterClient(first.conn).MemberList(ctx, &pb.MemberListRequest{})
		return err
	})
	if err != nil {
		return nil, err
	}
	all := make([]etcddata.Status, 1, len(list.GetMembers()))
	for _, m := range list.GetMembers() {
		st := etcddata.Status{ID: m.GetID(), Name: m.GetName(), PeerURLs: m.GetPeerURLs(), Learner: m.GetIsLearner()}
		if len(st.PeerURLs) == 0 {
			return nil, fmt.Errorf("member %x has no peer URL", st.ID)
		}
		if st.ID == list.GetHeader().GetMemberId() {
			all[0] = st
			continue
		}
		var s *server
		s, st.Err = dialMember(c, m.GetClientURLs())
		all, servers = append(all, st), append(servers, s)
	}
	if all[0].ID == 0 {
		return nil, fmt.Errorf("member %x %w", list.GetHeader().GetMemberId(), errRemoved)
	}
	each := func(ask func(*server, *etcddata.Status)) {
		var asking sync.WaitGroup
		for i := range all {
			if all[i].Err == nil {
				asking.Go(func() { ask(servers[i], &all[i]) })
			}
		}
		asking.Wait()
	}
	each(func(s *server, st *etcddata.Status) { st.Err = s.status(ctx, st) })
	shared := int64(math.MaxInt64)
	for _, st := range all {
		if st.Err == nil && !st.Learner {
			shared = min(shared, st.Revision)
		}
	}
	each(func(s *server, st *etcddata.Status) { st.HashErr = s.hash(ctx, st, shared) })
	return all, cmp.Or(ctx.Err(), all[0].Err)
}

// dialMember returns a connection to another member, with the credentials of c.
func dialMember(c Config, clientURLs []string) (*server, error) {
	secure, addresses := c.TLS, map[string][]string{}
	for _, text := range clientURLs {
		if u, err := url.Parse(text); err == nil {
			addresses[u.Scheme] = append(addresses[u.Scheme], u.Host)
		}
	}
	switch {
	case secure == nil && len(addresses["http"]) > 0:
		c.Addresses = addresses["http"]
	case len(addresses["https"]) > 0:
		c.Addresses, c.TLS = addresses["https"], cmp.Or(secure, &tls.Config{MinVersion: tls.VersionTLS12})
	case len(addresses["http"]) > 0 && c.User == "": // a password must not travel less safely than the user chose
		c.Addresses, c.TLS = addresses["http"], nil
	default:
		return nil, errors.New("it lists no client URL that can be used")
	}
	return newServer(c)
}

// tryFor is like try, but gives up after a time.
func (s *server) tryFor(ctx context.Context, limit time.Duration, ask func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := s.try(limited, ask)
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		return fmt.Errorf("etcd did not answer within %v", limit)
	}
	return err
}

func (s *server) status(ctx context.Context, st *etcddata.Status) error {
	var r *pb.StatusResponse
	err := s.tryFor(ctx, askTimeout, func(ctx context.Context) (err error) {
		r, err = pb.NewMaintenanceClient(s.conn).Status(ctx, &pb.StatusRequest{})
		return err
	})
	if err != nil {
		return err
	}
	if r.GetHeader().GetMemberId() != st.ID {
		return errors.New("its client URL leads to another member")
	}
	st.Version, st.Term, st.Index = r.GetVersion(), r.GetRaftTerm(), r.GetRaftIndex()
	st.Revision, st.SnapshotSize = r.GetHeader().GetRevision(), uint64(max(r.GetDbSize(), 0))
	return nil
}

func (s *server) hash(ctx context.Context, st *etcddata.Status, revision int64) error {
	return s.tryFor(ctx, hashTimeout, func(ctx context.Context) error {
		r, err := pb.NewMaintenanceClient(s.conn).HashKV(ctx, &pb.HashKVRequest{Revision: revision})
		st.Hash, st.Compacted = r.GetHash(), r.GetCompactRevision()
		return err
	})
}

// Download saves a snapshot of a running etcd in dir, and returns it as the data of the first of the
// members. The caller removes dir. An error that wraps [etcddata.ErrDownload] says nothing about the data.
func (c Config) Download(ctx context.Context, members []etcddata.Status, dir string) (*etcddata.Dir, error) {
	name := filepath.Join(dir, "snapshot.db")
	err := download(ctx, c, name)
	if err == nil {
		err = verify(name, func(uint64) {})
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", etcddata.ErrDownload, err)
	}
	d, err := openChecked(ctx, name, func(f *file, extras *etcddata.Extras) (*Dir, error) {
		return f.readKeys(ctx, &wal{last: position{members[0].Term, members[0].Index}}, extras)
	})
	if err != nil {
		return nil, err
	}
	d.Self = members[0].Member
	for _, m := range members[1:] {
		d.Others = append(d.Others, m.Member)
	}
	slices.SortFunc(d.Others, byID)
	return d.Data(), nil
}

func download(ctx context.Context, c Config, name string) (err error) {
	s, err := newServer(c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	return s.try(ctx, func(ctx context.Context) (err error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stalled := time.AfterFunc(hashTimeout, cancel)
		defer stalled.Stop()
		to, err := os.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		defer func() { err = cmp.Or(err, to.Close()) }()
		stream, err := pb.NewMaintenanceClient(s.conn).Snapshot(ctx, &pb.SnapshotRequest{})
		for err == nil {
			var r *pb.SnapshotResponse
			if r, err = stream.Recv(); err == nil {
				_, err = to.Write(r.GetBlob())
			}
			stalled.Reset(hashTimeout)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
}
