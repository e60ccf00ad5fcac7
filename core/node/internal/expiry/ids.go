package expiry

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// leaseIDs generates lease ids. A cluster that was restored from a backup or lost its data must not
// reuse an id, or a client with an old lease could revoke another client's. An id therefore
// consists of the time in milliseconds and random bits. Until the year 2139 it fits in 53 bits,
// which JavaScript represents exactly.
type leaseIDs struct {
	mu   sync.Mutex
	last uint64
}

const (
	leaseEpoch      = 946_684_800_000 // 2000-01-01 in Unix milliseconds
	leaseRandomBits = 11
)

func (l *leaseIDs) next(now time.Time) uint64 {
	since := uint64(max(0, now.UnixMilli()-leaseEpoch)) //nolint:forbidigo // ids need not follow each other
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = max(l.last+1, since<<leaseRandomBits|rand.Uint64N(1<<leaseRandomBits))
	return l.last
}

// AssignIDs assigns an id to each lease that is granted without one.
func (t *Timers) AssignIDs(commands []*pb.Command) []*pb.Command {
	lacksID := func(c *pb.Command) bool { return c.GetGrantLease() != nil && c.GetGrantLease().GetId() == 0 }
	if !slices.ContainsFunc(commands, lacksID) {
		return commands
	}
	commands = slices.Clone(commands)
	for i, c := range commands {
		if !lacksID(c) {
			continue
		}
		c = proto.CloneOf(c)
		for taken := true; taken; {
			c.GetGrantLease().Id = t.ids.next(time.Now())
			_, taken = t.raft.State().FindLease(c.GetGrantLease().GetId())
		}
		commands[i] = c
	}
	return commands
}
