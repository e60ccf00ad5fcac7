//go:build unix

package etcdapi

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/forkbikash/keyval/core/node"
)

// BenchmarkWatchedWrites measures a write that matches none, or one, of many watches on a stream. It
// also reports CPU time, including the client's, which depends little on the machine's load.
func BenchmarkWatchedWrites(b *testing.B) {
	for _, test := range []struct {
		name    string
		watches int
		written string
	}{{"unwatched", 0, "0"}, {"1000 others", 1000, "other"}, {"1 of 1000", 1000, "0"}} {
		b.Run(test.name, func(b *testing.B) {
			n := startNodes(b, 1)[0]
			stream, err := n.Watch(b.Context())
			if err != nil {
				b.Fatal(err)
			}
			for i := range test.watches {
				err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: fmt.Append(nil, i)}}})
				if err != nil {
					b.Fatal(err)
				}
				if _, err := stream.Recv(); err != nil {
					b.Fatal(err)
				}
			}
			go func() {
				for err := error(nil); err == nil; {
					_, err = stream.Recv()
				}
			}()
			before := processorTime(b)
			for b.Loop() {
				if _, err := n.Put(b.Context(), &pb.PutRequest{Key: []byte(test.written), Value: []byte("value")}); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64((processorTime(b)-before).Microseconds())/float64(b.N), "cpu-µs/op")
		})
	}
}

// BenchmarkManyWatches measures the memory of 200,000 watches on different keys, and a write that
// matches one of them.
func BenchmarkManyWatches(b *testing.B) {
	const watches = 200_000
	key := func(i int) []byte { return fmt.Appendf(nil, "/services/%012d/", i) }
	for _, test := range []struct {
		name    string
		watches int
		end     string // appended to a key; empty watches only that key
	}{{"one", 1, ""}, {"keys", watches, ""}, {"ranges", watches, "z"}} {
		b.Run(test.name, func(b *testing.B) {
			n := startNodes(b, 1, func(_ *node.Node, o *testOptions) { o.Watches.Watches = 2 * watches })[0]
			stream, err := n.Watch(b.Context())
			if err != nil {
				b.Fatal(err)
			}
			empty := liveHeap()
			go func() {
				for err := error(nil); err == nil; {
					_, err = stream.Recv()
				}
			}()
			for i := range test.watches {
				r := &pb.WatchCreateRequest{Key: key(i)}
				if test.end != "" {
					r.RangeEnd = append(key(i), test.end...)
				}
				if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}); err != nil {
					b.Fatal(err)
				}
			}
			await(b, "all watches have begun", func() bool { return n.server.service.Watches().Count() == test.watches })
			held, before := liveHeap()-empty, processorTime(b)
			for b.Loop() {
				if _, err := n.Put(b.Context(), &pb.PutRequest{Key: key(rand.IntN(test.watches)), Value: []byte("value")}); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64((processorTime(b)-before).Microseconds())/float64(b.N), "cpu-µs/op")
			b.ReportMetric(held/float64(test.watches), "B/watch")
		})
	}
}

func processorTime(b *testing.B) time.Duration {
	b.Helper()
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
