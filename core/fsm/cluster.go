package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// maxRemoved bounds how many removed incarnations are remembered.
const maxRemoved = 1024

// cluster is what is replicated beside the keys. It is immutable, so that a
// pinned reader keeps what it saw by keeping the pointer.
type cluster struct {
	id         string
	minVersion uint32
	members    []*pb.Member // ascending by id
	removed    []uint64     // incarnations, in the order of their removal
	settings   *pb.Settings // all of version 1 present
	explicit   uint64       // settings that were set explicitly: see settingBit
	encryption Encryption

	// Made of the above.
	hash   uint64
	limits limits
}

func newCluster() *cluster {
	return (&cluster{minVersion: 1, settings: initialSettings(version1)}).hashed()
}

// changed is a copy to change before it is shared. The slices are still the
// original's.
func (c *cluster) changed(change func(*cluster)) *cluster {
	n := *c
	change(&n)
	return n.hashed()
}

func (c *cluster) withID(id string) (*cluster, error) {
	switch {
	case id == "":
		return nil, fmt.Errorf("%w: the new one is empty", ErrOtherCluster)
	case c.id == id:
		return c, nil
	case c.id != "":
		return nil, fmt.Errorf("%w: it is %s, not %s", ErrOtherCluster, c.id, id)
	}
	return c.changed(func(n *cluster) { n.id = id }), nil
}

func (c *cluster) withMember(m *pb.Member) (*cluster, error) {
	switch {
	case m.GetId() == "":
		return nil, ErrNoMemberID
	case c.isRemoved(m.GetIncarnation()):
		return nil, fmt.Errorf("%w: %s", ErrRemoved, m.GetId())
	case commandVersion(m) < c.minVersion:
		return nil, fmt.Errorf("%w: %s applies %d, the cluster uses %d", ErrMemberTooOld, m.GetId(), commandVersion(m), c.minVersion)
	}
	at, found := c.find(m.GetId())
	replaced := 0
	if found {
		replaced = 1
	}
	return c.changed(func(n *cluster) {
		n.members = slices.Replace(slices.Clone(c.members), at, at+replaced, proto.CloneOf(m))
	}), nil
}

// withoutMember leaves a member of another incarnation than the one to remove.
// With tombstone, it remembers the incarnation either way.
func (c *cluster) withoutMember(r *pb.RemoveMember) *cluster {
	incarnation := r.GetIncarnation()
	at, found := c.find(r.GetId())
	if found && incarnation == 0 {
		incarnation = c.members[at].GetIncarnation()
	}
	remove := found && c.members[at].GetIncarnation() == incarnation
	tombstone := r.GetTombstone() && incarnation != 0 && !c.isRemoved(incarnation)
	if !remove && !tombstone {
		return c
	}
	return c.changed(func(n *cluster) {
		if remove {
			n.members = slices.Delete(slices.Clone(c.members), at, at+1)
		}
		if tombstone {
			oldest := max(0, len(c.removed)+1-maxRemoved)
			n.removed = append(slices.Clone(c.removed[oldest:]), incarnation)
		}
	})
}

// refounded is the cluster under another id and with one member, who need not be
// known; the others are removed for good.
func (c *cluster) refounded(id, survivor string) *cluster {
	return c.changed(func(n *cluster) {
		n.id, n.members, n.removed = id, nil, slices.Clone(c.removed)
		for _, m := range c.members {
			if m.GetId() == survivor {
				m = proto.CloneOf(m)
				m.Nonvoting = false // or nobody would vote
				n.members = append(n.members, m)
			} else if inc := m.GetIncarnation(); inc != 0 && !c.isRemoved(inc) {
				n.removed = append(n.removed, inc)
			}
		}
		n.removed = n.removed[max(0, len(n.removed)-maxRemoved):]
	})
}

func (c *cluster) withMinVersion(v uint32) (*cluster, error) {
	switch {
	case v == c.minVersion:
		return c, nil
	case v < c.minVersion:
		return nil, fmt.Errorf("%w: it is %d, and %d is lower", ErrMinVersion, c.minVersion, v)
	case len(c.members) == 0:
		return nil, fmt.Errorf("%w: no member is known to apply %d", ErrMinVersion, v)
	}
	for _, m := range c.members {
		if commandVersion(m) < v {
			return nil, fmt.Errorf("%w: %s applies %d, not %d", ErrMemberTooOld, m.GetId(), commandVersion(m), v)
		}
	}
	return c.changed(func(n *cluster) { n.minVersion = v }), nil
}

// commandVersion is the newest one that m applies. Unknown counts as the first.
func commandVersion(m *pb.Member) uint32 { return max(1, m.GetCommandVersion()) }

func (c *cluster) find(id string) (at int, found bool) {
	return slices.BinarySearchFunc(c.members, id, func(m *pb.Member, id string) int {
		return strings.Compare(m.GetId(), id)
	})
}

func (c *cluster) isRemoved(incarnation uint64) bool {
	return incarnation != 0 && slices.Contains(c.removed, incarnation)
}

// hashed sets the hash and the limits. The hash's framing is a promise between replicas of different
// releases: every field is hashed, each with its length.
func (c *cluster) hashed() *cluster {
	b := appendFrame(nil, 'c', uint64(c.minVersion))
	b = appendString(b, c.id)
	b = appendFrame(b, 'm', uint64(len(c.members)))
	for _, m := range c.members {
		for _, s := range []string{m.GetId(), m.GetRaftAddr(), m.GetHttpAddr(), m.GetLogStore(), m.GetTransport()} {
			b = appendString(b, s)
		}
		joining := uint64(0)
		if m.GetJoining() {
			joining = 1
		}
		b = appendFrame(b, 'i', m.GetIncarnation())
		b = appendFrame(b, 'v', uint64(m.GetCommandVersion()))
		b = appendFrame(b, 'j', joining)
		if change := m.GetEncryptionChange(); change != 0 { // since version 3
			b = appendFrame(b, 'e', change)
		}
		if m.GetNonvoting() { // since version 4, as the next
			b = appendFrame(b, 'o', 1)
		}
		if m.GetDrained() {
			b = appendFrame(b, 'd', 1)
		}
		if key := m.GetKey(); key != nil { // since version 6
			b = appendString(appendString(appendFrame(b, 'k', 1), key.GetAuthority()), string(key.GetHash()))
		}
	}
	b = appendFrame(b, 'x', uint64(len(c.removed)))
	for _, incarnation := range c.removed {
		b = appendFrame(b, 'i', incarnation)
	}
	eachSetting(c.settings, func(f protoreflect.FieldDescriptor, present bool, value uint64) {
		if present {
			b = appendFrame(b, 's', uint64(f.Number()))
			b = appendFrame(b, 'v', value)
		}
	})
	if e := c.encryption; e != (Encryption{}) { // since version 3
		b = appendFrame(b, 'e', uint64(e.Step))
		b = appendFrame(b, 'g', uint64(e.Goal))
		b = appendFrame(b, 'n', e.Changes)
		b = appendString(b, e.Authority)
	}
	if c.explicit != 0 { // since version 5
		b = appendFrame(b, 'p', c.explicit)
	}
	c.hash, c.limits = xxhash.Sum64(b), limitsOf(c.settings)
	return c
}

func appendFrame(b []byte, kind byte, v uint64) []byte {
	return binary.LittleEndian.AppendUint64(append(b, kind), v)
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func (s *State) setCluster(c *cluster) {
	s.cluster = c
	s.shared.Store(c)
}

// currentCluster waits for no entry that is being applied: each request asks for its limits.
func (s *State) currentCluster() *cluster { return s.shared.Load() }

// refoundedGap is far more revisions, leases and sessions than a cluster can have had
// that its survivor never heard of.
const refoundedGap = 10_000_000_000

// Refound makes the state that of a new cluster, with one of the members alone,
// as of the entry at index. It is no command: nobody else applies it.
//
// The revisions go on behind all that the old cluster can have had, and history
// begins there. So a revision never means two states, fencing tokens still grow, and
// who watched the old cluster is told that there is a gap. The same holds for the ids of
// leases and sessions, which nobody may use that had them from the old cluster alone.
func (s *State) Refound(index, term uint64, clusterID, survivor string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setCluster(s.cluster.refounded(clusterID, survivor))
	s.index, s.term = index, term
	s.history.forget(s.revision)
	s.revision += refoundedGap
	s.history.oldest = s.revision
	s.lastID += refoundedGap
	s.staged = staged{}
}

// ClusterID returns the cluster's name, empty before the first InitCluster.
func (s *State) ClusterID() string { return s.currentCluster().id }

// MinVersion returns the command version that the cluster may use, at least 1.
func (s *State) MinVersion() uint32 { return s.currentCluster().minVersion }

// Members returns copies of the members' records, ordered by id.
func (s *State) Members() []*pb.Member {
	c := s.currentCluster()
	members := make([]*pb.Member, len(c.members))
	for i, m := range c.members {
		members[i] = proto.CloneOf(m)
	}
	return members
}

// Member returns a copy of one member's record.
func (s *State) Member(id string) (*pb.Member, bool) {
	c := s.currentCluster()
	at, found := c.find(id)
	if !found {
		return nil, false
	}
	return proto.CloneOf(c.members[at]), true
}

// Removed reports whether the incarnation was removed for good, as far as the
// last 1,024 such removals tell.
func (s *State) Removed(incarnation uint64) bool {
	return s.currentCluster().isRemoved(incarnation)
}

// Encryption is where a cluster is on its way between plain text and TLS.
type Encryption struct {
	Step, Goal pb.Encryption

	// Authority is the fingerprint of who signs the certificates of the nodes. It is empty
	// where the flags of each node say how it encrypts.
	Authority string

	// Changes counts the steps that were taken. A member's record has the last one that it
	// has carried out.
	Changes uint64
}

// Next is the step that leads from here to the goal, and false at the goal.
func (e Encryption) Next() (step pb.Encryption, found bool) {
	switch {
	case e.Step < e.Goal:
		return e.Step + 1, true
	case e.Step > e.Goal:
		return e.Step - 1, true
	}
	return e.Step, false
}

// Encryption returns where the cluster is.
func (s *State) Encryption() Encryption { return s.currentCluster().encryption }

func (s *State) setEncryption(change *pb.SetEncryption) error {
	if !s.since(version3) {
		return fmt.Errorf("%w: its encryption can change from version %d on", ErrMinVersion, version3)
	}
	if step, ok := change.GetChange().(*pb.SetEncryption_Step); ok {
		return s.changeCluster(s.cluster.withEncryption(step.Step, change.GetAuthority()))
	}
	return s.changeCluster(s.cluster.changed(func(n *cluster) { n.encryption.Goal = change.GetGoal() }), nil)
}

// withEncryption takes a step. Two nodes understand each other that are at neighbouring
// steps, so it waits until all members are at the present one.
func (c *cluster) withEncryption(step pb.Encryption, authority string) (*cluster, error) {
	was := c.encryption
	if authority == "" && step != pb.Encryption_ENCRYPTION_UNSPECIFIED {
		authority = was.Authority
	}
	replaces := step == pb.Encryption_ENCRYPTION_ACCEPTED && authority != was.Authority
	if step == was.Step && !replaces {
		if step != pb.Encryption_ENCRYPTION_REQUIRED || authority == was.Authority {
			return c, nil
		}
		// All members trust the other authority already.
		return c.changed(func(n *cluster) { n.encryption.Authority = authority }), nil
	}
	if was.Changes == 0 && step == pb.Encryption_ENCRYPTION_REQUIRED { // it was founded so
		return c.changed(func(n *cluster) { n.encryption = Encryption{step, step, authority, 1} }), nil
	}
	if step != was.Step {
		if step != was.Step+1 && step != was.Step-1 {
			return nil, fmt.Errorf("%w: from %v to %v are several", ErrEncryptionStep, was.Step, step)
		}
		for _, m := range c.members {
			if m.GetEncryptionChange() != was.Changes {
				return nil, fmt.Errorf("%w: %s has not carried out the one before", ErrEncryptionStep, m.GetId())
			}
		}
	}
	return c.changed(func(n *cluster) { n.encryption = Encryption{step, was.Goal, authority, was.Changes + 1} }), nil
}
