package node

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// An election is too short to count. A node that is cut off soon does, also if it was the leader.
func TestCheckLeader(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		cut := net.leader()
		net.isolate(cut)
		for began := time.Now(); time.Since(began) < 2*leaderlessAfter; time.Sleep(10 * time.Millisecond) {
			for _, n := range nodes {
				if err := n.CheckLeader(); err != nil && (n != cut || time.Since(began) < leaderlessAfter) {
					t.Fatalf("%s, after %v: %v", n.ID(), time.Since(began), err)
				}
			}
		}
		if err := cut.CheckLeader(); !errors.Is(err, ErrNoLeader) {
			t.Errorf("got %v, want ErrNoLeader", err)
		}
		net.heal(cut)
		net.await("the node to find the leader", func() bool { return cut.CheckLeader() == nil })
	})
}

// A new cluster's defaults are no change, whatever else their entry holds.
func TestFoundingDefaultsAreNoChange(t *testing.T) {
	settings := &pb.Settings{HideCompacted: new(uint64(1))}
	for name, c := range map[string]struct {
		commands []*pb.Command
		want     bool
	}{
		"alone":           {[]*pb.Command{command.ConfigureDefaults(settings)}, false},
		"with the format": {[]*pb.Command{command.ConfigureDefaults(settings), command.SetMinVersion(command.Version)}, false},
		"explicit":        {[]*pb.Command{command.Configure(settings)}, true},
	} {
		var changed bool
		r := &replica{onChange: func(c Change) { changed = !proto.Equal(c.Before.Settings, c.After.Settings) }}
		state := fsm.New()
		r.state.Store(state)
		before := setupOf(state)
		state.ApplyEntry(fsm.Entry{Index: 1, Term: 1, Version: command.Version, Commands: c.commands}, nil)
		if r.reportChange(&raft.Log{Index: 1, Term: 1}, c.commands, state, before); changed != c.want {
			t.Errorf("%s: the settings have changed: %t, want %t", name, changed, c.want)
		}
	}
}
