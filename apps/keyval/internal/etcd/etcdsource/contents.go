package etcdsource

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/fsm"
)

// contents are the keys and leases of a running etcd.
type contents struct {
	*server
	from, to []byte
	all      bool // without a prefix
	revision int64
	keys     uint64

	early []int64         // leases that existed before the revision
	ttl   map[int64]int64 // by lease, in seconds; 0 if it has ended since

	// The read position.
	at       []byte                  // the first key that is still to be read
	stream   pb.KV_RangeStreamClient // nil while no stream is open
	noStream bool                    // etcd before 3.7 has no RangeStream
	limit    int64                   // of the next page
}

// end is the range end that means no upper bound.
var end = []byte{0}

// Newest implements [Source].
func (s *server) Newest(ctx context.Context, prefix string) (Contents, error) {
	c := &contents{server: s, all: prefix == "", limit: firstPage, ttl: map[int64]int64{}}
	c.from, c.to = rangeOf(prefix)
	if c.all {
		if err := c.listLeases(ctx); err != nil {
			return nil, err
		}
	}
	return c, s.try(ctx, func(ctx context.Context) error {
		r, err := s.kv.Range(ctx, &pb.RangeRequest{Key: c.from, RangeEnd: c.to, CountOnly: true})
		c.revision, c.keys = r.GetHeader().GetRevision(), uint64(r.GetCount())
		return err
	})
}

// rangeOf returns etcd's range for the keys with a prefix.
func rangeOf(prefix string) (from, to []byte) {
	if prefix == "" {
		return end, end
	}
	if keys := fsm.Prefix(prefix); keys.To != "" {
		return []byte(keys.From), []byte(keys.To)
	}
	return []byte(prefix), end
}

func (c *contents) Revision() uint64 { return keyvalRevision(c.revision) }

func (c *contents) Keys() uint64 { return c.keys }

// All implements [Contents].
func (c *contents) All(ctx context.Context) iter.Seq2[fsm.KeyValue, error] {
	return func(yield func(fsm.KeyValue, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		c.at, c.stream = c.from, nil
		for more := true; more; {
			var kvs []*mvccpb.KeyValue
			err := c.try(ctx, func(ctx context.Context) (err error) {
				kvs, more, err = c.next(ctx)
				return err
			})
			if err == nil {
				kvs, err = c.withLeases(ctx, kvs)
			}
			if err != nil {
				yield(fsm.KeyValue{}, err)
				return
			}
			for _, kv := range kvs {
				if !yield(keyValue(kv), nil) {
					return
				}
			}
		}
	}
}

// next returns the next batch of keys. It can be called again after an error.
func (c *contents) next(ctx context.Context) (kvs []*mvccpb.KeyValue, more bool, err error) {
	if c.noStream {
		kvs, more, err = c.page(ctx)
	} else {
		kvs, more, err = c.receive(ctx)
		if status.Code(err) == codes.Unimplemented {
			c.noStream = true
			return c.next(ctx)
		}
	}
	if n := len(kvs); n > 0 {
		c.at = append(slices.Clone(kvs[n-1].GetKey()), 0)
	}
	return kvs, more, err
}

// receive reads from a single stream of all keys. With pages, etcd would scan all remaining
// keys for each page.
func (c *contents) receive(ctx context.Context) (kvs []*mvccpb.KeyValue, more bool, err error) {
	if c.stream == nil {
		if c.stream, err = c.kv.RangeStream(ctx, c.request(), grpc.WaitForReady(false)); err != nil {
			return nil, true, err
		}
	}
	r, err := c.stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil, false, nil
	}
	if err != nil {
		c.stream = nil
	}
	return r.GetRangeResponse().GetKvs(), true, err
}

const (
	firstPage   = 100
	maxPageKeys = 10_000
	pageBytes   = 1 << 20 // the target size of a page
)

// page reads one page, sized by the keys of the previous one.
func (c *contents) page(ctx context.Context) (kvs []*mvccpb.KeyValue, more bool, err error) {
	asked := c.request()
	asked.Limit = c.limit
	r, err := c.kv.Range(ctx, asked)
	if err != nil {
		return nil, true, err
	}
	size := int64(1)
	for _, kv := range r.GetKvs() {
		size += int64(len(kv.GetKey()) + len(kv.GetValue()))
	}
	c.limit = max(1, min(pageBytes*int64(len(r.GetKvs()))/size, 4*c.limit, maxPageKeys))
	return r.GetKvs(), r.GetMore(), nil
}

func (c *contents) request() *pb.RangeRequest {
	return &pb.RangeRequest{Key: c.at, RangeEnd: c.to, Revision: c.revision}
}

// keyvalRevision converts a revision of etcd to keyval's.
func keyvalRevision(revision int64) uint64 { return uint64(revision - 1) }

func keyValue(kv *mvccpb.KeyValue) fsm.KeyValue {
	return fsm.KeyValue{
		Key: string(kv.GetKey()), Value: fsm.ValueOf(kv.GetValue()),
		CreateRevision: keyvalRevision(kv.GetCreateRevision()), ModRevision: keyvalRevision(kv.GetModRevision()),
		Version: uint64(kv.GetVersion()), Lease: uint64(kv.GetLease()),
	}
}

// maxLeaseQueries limits concurrent lease queries. etcd returns one lease per call.
const maxLeaseQueries = 64

// listLeases records the ids of all leases.
func (c *contents) listLeases(ctx context.Context) error {
	return c.try(ctx, func(ctx context.Context) error {
		all, err := c.lease.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
		c.early = c.early[:0]
		for _, l := range all.GetLeases() {
			c.early = append(c.early, l.GetID())
		}
		return err
	})
}

// Leases implements [Contents].
func (c *contents) Leases(ctx context.Context) ([]fsm.Lease, error) {
	if err := c.fetchTTLs(ctx, c.early); err != nil {
		return nil, err
	}
	return leasesOf(c.ttl), nil
}

func leasesOf(ttl map[int64]int64) (all []fsm.Lease) {
	for id, seconds := range ttl {
		if seconds > 0 {
			all = append(all, fsm.Lease{ID: uint64(id), TTL: time.Duration(seconds) * time.Second})
		}
	}
	slices.SortFunc(all, func(a, b fsm.Lease) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// withLeases looks up the TTLs of the keys' leases. It drops keys whose lease has ended since
// the revision being read, because etcd has deleted them.
func (c *contents) withLeases(ctx context.Context, kvs []*mvccpb.KeyValue) ([]*mvccpb.KeyValue, error) {
	var ids []int64
	for _, kv := range kvs {
		if kv.GetLease() != 0 {
			ids = append(ids, kv.GetLease())
		}
	}
	if len(ids) == 0 {
		return kvs, nil
	}
	if err := c.fetchTTLs(ctx, ids); err != nil {
		return nil, err
	}
	left := kvs[:0]
	for _, kv := range kvs {
		if kv.GetLease() != 0 && c.ttl[kv.GetLease()] == 0 {
			stays, err := c.stillExists(ctx, kv)
			if err != nil {
				return nil, err
			}
			if !stays {
				continue
			}
			kv.Lease = 0 // etcd has lost the lease and would keep the key forever
		}
		left = append(left, kv)
	}
	return left, nil
}

// stillExists reports whether etcd still has the key, unmodified.
func (c *contents) stillExists(ctx context.Context, kv *mvccpb.KeyValue) (stays bool, err error) {
	return stays, c.try(ctx, func(ctx context.Context) error {
		now, err := c.kv.Range(ctx, &pb.RangeRequest{Key: kv.GetKey(), KeysOnly: true})
		stays = now.GetCount() == 1 && now.GetKvs()[0].GetModRevision() == kv.GetModRevision()
		return err
	})
}

// fetchTTLs looks up the leases that are not known yet.
func (c *contents) fetchTTLs(ctx context.Context, ids []int64) error {
	slices.Sort(ids)
	ids = slices.DeleteFunc(slices.Compact(ids), func(id int64) bool { _, known := c.ttl[id]; return known })
	ttl := make([]int64, len(ids))
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(maxLeaseQueries)
	for i, id := range ids {
		asking.Go(func() error {
			return c.try(ctx, func(ctx context.Context) error {
				l, err := c.lease.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id})
				ttl[i] = l.GetGrantedTTL()
				return err
			})
		})
	}
	if err := asking.Wait(); err != nil {
		return err
	}
	for i, id := range ids {
		c.ttl[id] = ttl[i]
	}
	return nil
}
