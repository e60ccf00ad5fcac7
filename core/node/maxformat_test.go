package node

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
)

func TestMaxFormat(t *testing.T) {
	const held = command.Version - 1
	bubble(t, func(t *testing.T, net *network) {
		nodes := make([]*testNode, 3)
		expect := func(when string, want uint32) {
			t.Helper()
			time.Sleep(10 * time.Second)
			for _, n := range nodes {
				if got := n.MinVersion(); n.up && (got != want || !n.Recorded()) {
					t.Fatalf("%s: %s has format %d, want %d; recorded: %t", when, n.ID(), got, want, n.Recorded())
				}
				if got := versionIn(n.cfg.Store); n.up && got != want {
					t.Fatalf("%s: the log of %s ends in format %d, want %d", when, n.ID(), got, want)
				}
			}
		}
		config := func(id string) Config {
			cfg := net.config(id)
			cfg.oldestFormat = held
			return cfg
		}
		restart := func(maxFormat uint32) {
			t.Helper()
			cfg := nodes[0].cfg
			cfg.Bootstrap, cfg.MaxFormat = false, maxFormat
			nodes[0] = net.start(cfg)
			if _, err := net.leader().Join(t.Context(), nodes[0].Record()); err != nil {
				t.Fatal(err)
			}
		}
		cfg := config("n0")
		cfg.Bootstrap, cfg.MaxFormat = true, held
		nodes[0] = net.start(cfg)
		nodes[1], nodes[2] = net.join(config("n1")), net.join(config("n2"))
		expect("the leader holds it", held)
		net.kill(nodes[0])
		expect("the member that holds it is down", held)
		restart(held)
		expect("a follower holds it", held)

		net.kill(nodes[0])
		restart(command.Version + 1)
		expect("the limit is above the release's format", command.Version)

		net.kill(nodes[0])
		restart(held)
		cfg = config("n3")
		cfg.MaxFormat = held
		nodes = append(nodes, net.join(cfg))
		expect("it is held too late", command.Version)
	})
}

func TestMaxFormatBelowOldestWritten(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		cfg := net.config("n0")
		cfg.Bootstrap, cfg.MaxFormat = true, command.OldestWritten-1
		_, cfg.Transport = raft.NewInmemTransport("")
		if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "MaxFormat") {
			t.Errorf("got %v, want an error about MaxFormat", err)
		}
		if last, _ := cfg.Store.LastIndex(); last != 0 {
			t.Errorf("got %d entries, want none", last)
		}
		cfg.MaxFormat, cfg.Transport = command.OldestWritten, nil
		net.start(cfg)
	})
}

// A new cluster does not wait for the versions of its members.
func TestNoEntryBelowOldestWritten(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.cluster(3)
		leader := net.leader()
		net.put(leader, "k", "v")
		last, _ := leader.cfg.Store.LastIndex()
		for i := uint64(1); i <= last; i++ {
			var l raft.Log
			if err := leader.cfg.Store.GetLog(i, &l); err != nil {
				t.Fatal(err)
			}
			if l.Type == raft.LogCommand && command.VersionOf(l.Data) < command.OldestWritten {
				t.Errorf("entry %d has format %d, want at least %d", i, command.VersionOf(l.Data), command.OldestWritten)
			}
		}
	})
}
