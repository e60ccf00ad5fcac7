package server

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/core/node"
)

// reportMissingLeader follows logReady, which alone would look like success. If the node has no leader,
// it says which members must start, and returns once there is a leader or the node stops.
func (s *server) reportMissingLeader(ctx context.Context, stdout io.Writer) {
	c := s.node.Cluster()
	needed := neededVoters(s.id.NodeID, c.Members)
	if c.Leader != "" || needed == "" || s.node.Halted() != nil {
		return
	}
	report := func(text string) {
		if s.cfg.Ready != "" { // such a node only logs
			s.log.Info("this node "+text, "node", s.id.NodeID)
			return
		}
		_, _ = fmt.Fprintln(stdout, "keyval node", s.id.NodeID, text)
	}
	report("has no leader, and refuses requests until a majority is up: waiting for " + needed)
	for s.node.Cluster().Leader == "" {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-s.node.Removed():
			return
		case <-ctx.Done():
			return
		}
	}
	report("has a leader now")
}

// neededVoters names the voters that form a quorum with self, or returns "" if self needs none.
func neededVoters(self string, members []node.Member) string {
	var voters []string
	for _, m := range members {
		if m.Role != node.RoleNonvoter {
			voters = append(voters, m.ID)
		}
	}
	slices.Sort(voters)
	needed := len(voters)/2 + 1
	if i := slices.Index(voters, self); i >= 0 {
		voters, needed = slices.Delete(voters, i, i+1), needed-1
	}
	if needed <= 1 {
		return strings.Join(voters, " or ")
	}
	return fmt.Sprintf("%d of %s", needed, strings.Join(voters, ", "))
}

// warnOfForgottenAddrs runs before the node listens, because a default port may be another node's.
func (s *server) warnOfForgottenAddrs(context.Context) error {
	if s.cfg.InMemory() {
		return nil
	}
	if flags := s.cfg.forgottenAddrs(rejoin.ReadRecord(s.cfg.Dir)); flags != "" {
		s.log.Warn("this node uses a default address instead of its earlier one: unless you meant to move it, restart it with these flags", "flags", flags)
	}
	return nil
}

// forgottenAddrs returns the address flags of the last run that now have their defaults.
func (c Config) forgottenAddrs(last rejoin.Record) string {
	var flags []string
	for _, f := range []struct{ name, now, before, byDefault string }{
		{"-haddr", c.HTTPAddr, last.ListenHTTP, defaultHTTPAddr},
		{"-raddr", c.RaftAddr, last.ListenRaft, defaultRaftAddr},
	} {
		if changed := f.before != "" && f.before != f.now; changed && f.now == f.byDefault {
			flags = append(flags, f.name, shellword.Quote(f.before))
		}
	}
	return strings.Join(flags, " ")
}
