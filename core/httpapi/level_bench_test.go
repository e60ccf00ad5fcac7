package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/node"
)

// BenchmarkReadLevels has 64 clients read from the leader of three nodes, over
// HTTP, with each level in turns. An operation is a turn of every level.
func BenchmarkReadLevels(b *testing.B) {
	const clients, each = 64, 10
	h := newHandler(benchCluster(b), testOptions{})
	s := httptest.NewServer(h)
	b.Cleanup(func() { s.Close(); h.stop() })
	url := s.URL
	transport := &http.Transport{MaxIdleConnsPerHost: clients}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}
	var took [node.ReadStrong + 1]time.Duration
	turn := func(level node.Consistency) {
		began := time.Now()
		var reading sync.WaitGroup
		for range clients {
			reading.Go(func() {
				for range each {
					benchRead(b, client, url+"/key/user1?consistency="+level.String())
				}
			})
		}
		reading.Wait()
		took[level] += time.Since(began)
	}
	turn(node.ReadStale) // connects
	clear(took[:])
	for b.Loop() {
		for level := range took {
			turn(node.Consistency(level))
		}
	}
	for level, d := range took {
		name := node.Consistency(level).String()
		b.ReportMetric(float64(clients*each*b.N)/d.Seconds(), name+"/s")
		b.ReportMetric(took[node.ReadStale].Seconds()/d.Seconds(), name+"/stale")
	}
}

func benchRead(b *testing.B, client *http.Client, url string) {
	resp, err := client.Get(url)
	if err != nil {
		b.Error(err)
		return
	}
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		b.Errorf("%s, %v", resp.Status, err)
	}
	_ = resp.Body.Close() // it was only read
}

// benchCluster returns the leader of three nodes that have a key and talk TCP.
func benchCluster(b *testing.B) *node.Node {
	open := func(id string, bootstrap bool) *node.Node {
		trans, err := raft.NewTCPTransport("127.0.0.1:0", nil, 3, 10*time.Second, io.Discard)
		if err != nil {
			b.Fatal(err)
		}
		n, err := node.Open(node.Config{
			ID: id, RaftAddr: string(trans.LocalAddr()), ClusterID: "c1", Incarnation: uint64(id[1]), Bootstrap: bootstrap,
			Store: raft.NewInmemStore(), Snapshots: new(node.MemorySnapshots), Transport: trans,
		})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = n.Close() }) // the process ends with it
		return n
	}
	leader := open("n0", true)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	write := command.Write(command.Put([]byte("user1"), make([]byte, 128)))
	for _, err := leader.Propose(ctx, write); err != nil; _, err = leader.Propose(ctx, write) {
		if ctx.Err() != nil {
			b.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
	}
	for i := range 2 {
		if _, err := leader.Join(ctx, open(fmt.Sprintf("n%d", i+1), false).Record()); err != nil {
			b.Fatal(err)
		}
	}
	return leader
}
