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

// contents are those of a server.
type contents struct {
	*server
	from, to []byte
	all      bool // without a prefix
	revision int64
	keys     uint64

	early []int64         // leases that there were before the revision
	ttl   map[int64]int64 // of leases, in seconds; 0 for one that has ended since

	// Where the reading is.
	stream   pb.KV_RangeStreamClient // nil between two
	noStream bool                    // etcd has it since 3.7
	limit    int64                   // of the next page
}

// end stands for the last key and all behind it.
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
		c.revision, c.keys = r.GetHeader().GetRevision(), uint64(r.GetCount()) //nolint:gosec // a count
		return err
	})
}

// rangeOf is what etcd calls the keys with a prefix.
func rangeOf(prefix string) (from, to []byte) {
	if prefix == "" {
		return end, end
	}
	if keys := fsm.Prefix(prefix); keys.To != "" {
		return []byte(keys.From), []byte(keys.To)
	}
	return []byte(prefix), end
}

func (c *contents) Revision() uint64 { return kept(c.revision) }

func (c *contents) Keys() uint64 { return c.keys }

// All implements [Contents].
func (c *contents) All(ctx context.Context) iter.Seq2[fsm.KeyValue, error] {
	return func(yield func(fsm.KeyValue, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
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

// next returns the keys that follow, a few at a time. After an error it can be called again.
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
		c.from = append(slices.Clone(kvs[n-1].GetKey()), 0)
	}
	return kvs, more, err
}

// receive has etcd send everything in one stream. Pages cost it a look at all keys that follow,
// for each.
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
	firstPage = 100
	mostKeys  = 10_000
	pageBytes = 1 << 20 // that a page should have
)

// page asks for as many keys as make a message of a good size, going by the one before.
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
	c.limit = max(1, min(pageBytes*int64(len(r.GetKvs()))/size, 4*c.limit, mostKeys))
	return r.GetKvs(), r.GetMore(), nil
}

func (c *contents) request() *pb.RangeRequest {
	return &pb.RangeRequest{Key: c.from, RangeEnd: c.to, Revision: c.revision}
}

// kept is a revision of etcd's as keyval has it.
func kept(revision int64) uint64 { return uint64(revision - 1) } //nolint:gosec // etcd begins at 1

func keyValue(kv *mvccpb.KeyValue) fsm.KeyValue {
	return fsm.KeyValue{
		Key: string(kv.GetKey()), Value: kv.GetValue(),
		CreateRevision: kept(kv.GetCreateRevision()), ModRevision: kept(kv.GetModRevision()),
		Version: uint64(kv.GetVersion()), Lease: uint64(kv.GetLease()), //nolint:gosec // the same bits
	}
}

// atOnce is how many leases are asked for at a time: etcd tells of one in each call.
const atOnce = 64

// listLeases notes which leases there are.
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
	if err := c.askTTL(ctx, c.early); err != nil {
		return nil, err
	}
	return leasesOf(c.ttl), nil
}

func leasesOf(ttl map[int64]int64) (all []fsm.Lease) {
	for id, seconds := range ttl {
		if seconds > 0 {
			all = append(all, fsm.Lease{ID: uint64(id), TTL: time.Duration(seconds) * time.Second}) //nolint:gosec // the same bits
		}
	}
	slices.SortFunc(all, func(a, b fsm.Lease) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// withLeases finds out how long the leases last that keys go with, and leaves out the keys whose
// lease has ended since the revision that is read: they are gone.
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
	if err := c.askTTL(ctx, ids); err != nil {
		return nil, err
	}
	left := kvs[:0]
	for _, kv := range kvs {
		if kv.GetLease() != 0 && c.ttl[kv.GetLease()] == 0 {
			stays, err := c.isThere(ctx, kv)
			if err != nil {
				return nil, err
			}
			if !stays {
				continue
			}
			kv.Lease = 0 // etcd has forgotten it, and would keep the key for ever
		}
		left = append(left, kv)
	}
	return left, nil
}

// isThere says whether etcd still has a key as it was.
func (c *contents) isThere(ctx context.Context, kv *mvccpb.KeyValue) (stays bool, err error) {
	return stays, c.try(ctx, func(ctx context.Context) error {
		now, err := c.kv.Range(ctx, &pb.RangeRequest{Key: kv.GetKey(), KeysOnly: true})
		stays = now.GetCount() == 1 && now.GetKvs()[0].GetModRevision() == kv.GetModRevision()
		return err
	})
}

// askTTL asks for the leases that are not known yet.
func (c *contents) askTTL(ctx context.Context, ids []int64) error {
	slices.Sort(ids)
	ids = slices.DeleteFunc(slices.Compact(ids), func(id int64) bool { _, known := c.ttl[id]; return known })
	ttl := make([]int64, len(ids))
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(atOnce)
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
