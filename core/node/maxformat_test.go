package node

import (
	"testing"
	"time"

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
		restart := func(maxFormat uint32) {
			t.Helper()
			cfg := nodes[0].cfg
			cfg.Bootstrap, cfg.MaxFormat = false, maxFormat
			nodes[0] = net.start(cfg)
			if _, err := net.leader().Join(t.Context(), nodes[0].Record()); err != nil {
				t.Fatal(err)
			}
		}
		cfg := net.config("n0")
		cfg.Bootstrap, cfg.MaxFormat = true, held
		nodes[0] = net.start(cfg)
		nodes[1], nodes[2] = net.join(net.config("n1")), net.join(net.config("n2"))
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
		cfg = net.config("n3")
		cfg.MaxFormat = held
		nodes = append(nodes, net.join(cfg))
		expect("it is held too late", command.Version)
	})
}
