package etcdsource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// fake implements the parts of etcd that a source uses, with injectable faults.
type fake struct {
	pb.UnimplementedKVServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedAuthServer

	kvs      []*mvccpb.KeyValue // by key
	streams  bool
	fault    func(call int64) error // called for each read, counted from 1
	calls    atomic.Int64
	asked    atomic.Int64 // the most keys in one request
	password string
	logins   atomic.Int64
}

func (f *fake) serve(t *testing.T) Config {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	pb.RegisterKVServer(s, f)
	pb.RegisterLeaseServer(s, f)
	pb.RegisterAuthServer(s, f)
	go s.Serve(l) //nolint:errcheck // returns after Stop
	t.Cleanup(s.Stop)
	return Config{Addresses: []string{l.Addr().String()}, RetryTimeout: time.Minute}
}

func dial(t *testing.T, c Config) Source {
	t.Helper()
	s, err := Dial(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func (f *fake) check(ctx context.Context) error {
	if f.password != "" {
		md, _ := metadata.FromIncomingContext(ctx)
		if token := md.Get("token"); len(token) == 0 {
			return rpctypes.ErrGRPCUserEmpty
		} else if token[0] != fmt.Sprint(f.logins.Load()) {
			return rpctypes.ErrGRPCInvalidAuthToken
		}
	}
	if call := f.calls.Add(1); f.fault != nil {
		return f.fault(call)
	}
	return nil
}

func (f *fake) Authenticate(_ context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if r.GetPassword() != f.password {
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	return &pb.AuthenticateResponse{Token: fmt.Sprint(f.logins.Add(1))}, nil
}

func (f *fake) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := f.check(ctx); err != nil {
		return nil, err
	}
	f.asked.Store(max(f.asked.Load(), r.GetLimit()))
	return f.read(r), nil
}

func (f *fake) read(r *pb.RangeRequest) *pb.RangeResponse {
	from, _ := slices.BinarySearchFunc(f.kvs, string(r.GetKey()), func(kv *mvccpb.KeyValue, key string) int { return cmp.Compare(string(kv.GetKey()), key) })
	found := f.kvs[from:]
	if to := string(r.GetRangeEnd()); to != "\x00" {
		found = slices.DeleteFunc(slices.Clone(found), func(kv *mvccpb.KeyValue) bool {
			return to == "" && string(kv.GetKey()) != string(r.GetKey()) || to != "" && string(kv.GetKey()) >= to
		})
	}
	answer := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 1000}, Count: int64(len(found))}
	if !r.GetCountOnly() {
		answer.Kvs = found
		if limit := int(r.GetLimit()); limit > 0 && limit < len(found) {
			answer.Kvs, answer.More = found[:limit], true
		}
	}
	return answer
}

func (f *fake) RangeStream(r *pb.RangeRequest, s grpc.ServerStreamingServer[pb.RangeStreamResponse]) error {
	if !f.streams {
		return status.Error(codes.Unimplemented, "unknown method RangeStream")
	}
	for more := true; more; {
		if err := f.check(s.Context()); err != nil {
			return err
		}
		r.Limit = 10
		part := f.read(r)
		if err := s.Send(&pb.RangeStreamResponse{RangeResponse: part}); err != nil {
			return err
		}
		if more = part.GetMore(); more {
			r.Key = append(slices.Clone(part.GetKvs()[9].GetKey()), 0)
		}
	}
	return nil
}

// Leases 1 to 9 have a TTL of that many seconds.
func (f *fake) LeaseLeases(context.Context, *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	return &pb.LeaseLeasesResponse{Leases: []*pb.LeaseStatus{{ID: 9}, {ID: 1}}}, nil
}

func (f *fake) LeaseTimeToLive(_ context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	if r.GetID() > 9 {
		return &pb.LeaseTimeToLiveResponse{ID: r.GetID(), TTL: -1}, nil
	}
	return &pb.LeaseTimeToLiveResponse{ID: r.GetID(), GrantedTTL: r.GetID()}, nil
}

func many(n int) (kvs []*mvccpb.KeyValue) {
	for i := range n {
		kvs = append(kvs, &mvccpb.KeyValue{Key: fmt.Appendf(nil, "key%05d", i), Value: make([]byte, i%500), CreateRevision: 2, ModRevision: 3, Version: 2})
	}
	return kvs
}

// An import reads the keys once to check them, and again to store them.
func TestAllStartsOver(t *testing.T) {
	for _, streams := range []bool{false, true} {
		f := &fake{kvs: many(300), streams: streams}
		contents, err := dial(t, f.serve(t)).Newest(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		for pass, want := range []int{300, 7, 300} {
			got := 0
			for _, err := range contents.All(t.Context()) {
				if err != nil {
					t.Fatal(err)
				}
				if got++; got == want && want < len(f.kvs) {
					break
				}
			}
			if got != want {
				t.Errorf("streams %v: pass %d yielded %d keys, want %d", streams, pass+1, got, want)
			}
		}
	}
}

// All keys arrive once and in order, despite any retryable failures.
func TestReadsAllKeysDespiteFaults(t *testing.T) {
	each := func(n int64) func(int64) error {
		return func(call int64) error {
			if call%n == 0 {
				return rpctypes.ErrGRPCLeaderChanged
			}
			return nil
		}
	}
	var expiring *fake
	expiring = &fake{kvs: many(3000), streams: true, password: "secret", fault: func(call int64) error {
		if call%50 == 0 {
			expiring.logins.Add(1) // invalidates all tokens
			return rpctypes.ErrGRPCInvalidAuthToken
		}
		return nil
	}}
	for name, f := range map[string]*fake{
		"a stream":                     {kvs: many(3000), streams: true},
		"pages":                        {kvs: many(3000)},
		"a stream that breaks off":     {kvs: many(3000), streams: true, fault: each(50)},
		"pages during elections":       {kvs: many(3000), fault: each(3)},
		"a login that ends meanwhile":  expiring,
		"no keys":                      {streams: true},
		"as many keys as a first page": {kvs: many(firstPage)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := f.serve(t)
			c.User, c.Password = "root", f.password
			if f.password == "" {
				c.User = ""
			}
			lines := strings.Split(told(t, dial(t, c), ""), "\n")
			if want := fmt.Sprintf("revision 999, %d keys", len(f.kvs)); lines[0] != want {
				t.Errorf("it says %s, want %s", lines[0], want)
			}
			if len(lines) != 1+len(f.kvs)+2 || !slices.IsSorted(lines[1:len(lines)-2]) {
				t.Errorf("%d lines came for %d keys and 2 leases, or not in order", len(lines), len(f.kvs))
			}
			if !f.streams && len(f.kvs) > firstPage && f.asked.Load() <= firstPage {
				t.Errorf("the largest page had %d keys of little size", f.asked.Load())
			}
		})
	}
}

// A key whose lease has since expired is omitted. A key whose lease etcd has forgotten is kept.
func TestExpiredLeases(t *testing.T) {
	kv := func(key string, lease, mod int64) *mvccpb.KeyValue {
		return &mvccpb.KeyValue{Key: []byte(key), CreateRevision: 2, ModRevision: mod, Version: 1, Lease: lease}
	}
	f := &fake{kvs: []*mvccpb.KeyValue{kv("forgotten", 20, 2), kv("gone", 30, 2), kv("stays", 5, 2)}, streams: true}
	f.fault = func(call int64) error { // the count, the stream, and then a check of each key without a lease
		if call == 4 {
			f.kvs[1] = kv("gone", 0, 1000) // the key was recreated
		}
		return nil
	}
	if got, want := told(t, dial(t, f.serve(t)), ""), `revision 999, 3 keys
"forgotten" = "": 1 1 1, 0
"stays" = "": 1 1 1, 5
lease 1 of 1s
lease 5 of 5s
lease 9 of 9s`; got != want {
		t.Errorf("it has\n%s\nwant\n%s", got, want)
	}
}

func TestServerErrors(t *testing.T) {
	always := func(err error) func(int64) error { return func(int64) error { return err } }
	free, err := fleet.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		fake   *fake
		change func(*Config)
		want   string
	}{
		"nobody there":     {change: func(c *Config) { c.Addresses = free }, want: "connection refused"},
		"no login":         {fake: &fake{password: "secret"}, want: "-from-user"},
		"a wrong password": {fake: &fake{password: "secret"}, change: func(c *Config) { c.User = "root" }, want: "wrong name or password"},
		"no right":         {fake: &fake{fault: always(rpctypes.ErrGRPCPermissionDenied)}, want: etcddata.ErrDenied.Error()},
		"compacted":        {fake: &fake{fault: always(rpctypes.ErrGRPCCompacted)}, want: ErrCompacted.Error()},
		"no leader":        {fake: &fake{fault: always(rpctypes.ErrGRPCNoLeader)}, change: func(c *Config) { c.RetryTimeout = time.Millisecond }, want: "etcd: no leader"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := Config{RetryTimeout: time.Minute}
			if test.fake != nil {
				c = test.fake.serve(t)
			}
			if test.change != nil {
				test.change(&c)
			}
			if _, err := dial(t, c).Newest(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want %s", err, test.want)
			}
		})
	}
}

// If the revision is compacted after a part was read, the caller must start over.
func TestCompactionDuringRead(t *testing.T) {
	f := &fake{kvs: many(500), fault: func(call int64) error {
		if call > 2 {
			return rpctypes.ErrGRPCCompacted
		}
		return nil
	}}
	c, err := dial(t, f.serve(t)).Newest(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	read := 0
	for _, err = range c.All(t.Context()) {
		read++
	}
	if !errors.Is(err, ErrCompacted) || read != firstPage+1 {
		t.Errorf("after %d it gave %v", read, err)
	}
}
