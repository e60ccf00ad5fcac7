package tcp

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

// BenchmarkOptions commits 128 B entries in three-node clusters that differ only in the transport's
// options or in TLS, and that sync each write to the log. The clusters alternate, so that background
// load affects them equally. For each, it reports the median commit latency and its ratio to that of
// the defaults.
func BenchmarkOptions(b *testing.B) {
	names := []string{"default", "TLS", "inflight=1", "inflight=4", "inflight=16", "inflight=64", "pool=1", "pool=16"}
	certified := testbed.NewAuthority(b).Mutual(b, "127.0.0.1", time.Now().Add(time.Hour))
	for _, clients := range []int{1, 16, 128} {
		b.Run(fmt.Sprintf("clients=%d", clients), func(b *testing.B) {
			leaders := make([]*raft.Raft, len(names))
			for i, name := range names {
				c := rafttransport.Config{Arg: name}
				switch name {
				case "default":
					c.Arg = ""
				case "TLS":
					c = rafttransport.Config{TLS: certified}
				}
				leaders[i] = benchCluster(b, c)
			}
			took := make([][]time.Duration, len(names))
			for first := 0; b.Loop(); first++ { // rotate which goes first
				for turn := range leaders {
					i := (first + turn) % len(leaders)
					took[i] = append(took[i], commitAll(b, leaders[i], clients)...)
				}
			}
			b.ReportMetric(0, "ns/op") // it would cover all clusters together
			medians := make([]float64, len(names))
			for i, name := range names {
				slices.Sort(took[i])
				medians[i] = took[i][len(took[i])/2].Seconds()
				b.ReportMetric(medians[i]*1e6, name+"-µs")
				b.ReportMetric(medians[i]/medians[0], name+"-ratio")
			}
		})
	}
}

// commitAll makes each client commit several entries in sequence.
func commitAll(b *testing.B, leader *raft.Raft, clients int) []time.Duration {
	const each = 8
	took := make([]time.Duration, clients*each)
	var all sync.WaitGroup
	for c := range clients {
		all.Go(func() {
			for i := range each {
				began := time.Now()
				if err := leader.Apply(make([]byte, 128), 0).Error(); err != nil {
					b.Error(err)
				}
				took[c*each+i] = time.Since(began)
			}
		})
	}
	all.Wait()
	return took
}

// benchCluster starts three nodes and returns the leader.
func benchCluster(b *testing.B, config rafttransport.Config) *raft.Raft {
	b.Helper()
	var servers []raft.Server
	for i := range 3 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			b.Fatal(err)
		}
		servers = append(servers, raft.Server{ID: raft.ServerID(fmt.Sprint("node", i)), Address: raft.ServerAddress(l.Addr().String())})
		l.Close()
	}
	var nodes []*raft.Raft
	for _, s := range servers {
		config.ID, config.Bind = string(s.ID), string(s.Address)
		wire, err := Open(config)
		if err != nil {
			b.Fatal(err)
		}
		c := raft.DefaultConfig()
		c.LocalID, c.Logger = s.ID, hclog.NewNullLogger()
		store := newSyncedLog(b)
		node, err := raft.NewRaft(c, forgetful{}, store, store, raft.NewDiscardSnapshotStore(), wire)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() {
			if err := node.Shutdown().Error(); err != nil {
				b.Error(err)
			}
		})
		if err := node.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
			b.Fatal(err)
		}
		nodes = append(nodes, node)
	}
	for {
		for _, node := range nodes {
			if node.State() == raft.Leader {
				return node
			}
		}
		time.Sleep(time.Millisecond)
	}
}

// syncedLog keeps the log in memory and takes as long as one on disk.
type syncedLog struct {
	*raft.InmemStore
	file *os.File
}

func newSyncedLog(b *testing.B) *syncedLog {
	b.Helper()
	f, err := os.Create(filepath.Join(b.TempDir(), "log"))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = f.Close() })
	return &syncedLog{raft.NewInmemStore(), f}
}

func (s *syncedLog) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if _, err := s.file.Write(l.Data); err != nil {
			return err
		}
	}
	if err := s.file.Sync(); err != nil {
		return err
	}
	return s.InmemStore.StoreLogs(logs)
}

// forgetful is a state machine that keeps nothing.
type forgetful struct{ raft.FSM }

func (forgetful) Apply(*raft.Log) any { return nil }
