package etcdapi

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// BenchmarkPut counts the client and both nodes.
func BenchmarkPut(b *testing.B) {
	nodes := startNodes(b, 2)
	for i, at := range []string{"leader", "follower"} {
		b.Run(at, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := nodes[i].Put(b.Context(), &pb.PutRequest{Key: []byte("a"), Value: []byte("1")}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
