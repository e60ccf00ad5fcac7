//go:build unix

package etcdapi

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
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

func processorTime(b *testing.B) time.Duration {
	b.Helper()
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
