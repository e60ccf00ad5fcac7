package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// maxRemoved bounds how many removed incarnations are remembered.
const maxRemoved = 1024

// cluster is the replicated cluster metadata. It is immutable, so a pinned reader only needs to
// keep the pointer.
type cluster struct {
	id         string
	minVersion uint32
	members    []*pb.Member // ascending by id
	removed    []uint64     // incarnations, in the order of their removal
	settings   *pb.Settings // all settings of version 1 are present
	explicit   uint64       // settings that were set explicitly: see settingBit
	encryption Encryption

	announced    []*pb.Announcement        // oldest first
	predecessors []*snapshotpb.Predecessor // oldest first
	archives     []*pb.Archive             // ascending by name

	// Derived from the fields above.
	hash   uint64
	limits limits
}

func newCluster() *cluster {
	return (&cluster{minVersion: 1, settings: initialSettings(version1)}).hashed()
}

// changed returns a copy of c with change applied. The copy's slices are still shared with c.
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
		if !m.GetJoining() {
			n.withdraw(m.GetEtcdId())
		}
	}), nil
}

// announce records a member that has yet to join, or replaces its announcement.
func (s *State) announce(a *pb.Announcement) error {
	switch {
	case !s.since(version9):
		return fmt.Errorf("%w: announcing a member requires version %d", ErrMinVersion, version9)
	case a.GetEtcdId() == 0:
		return ErrNoMemberID
	}
	s.setCluster(s.cluster.changed(func(n *cluster) {
		n.announced = slices.Clone(n.announced)
		if at := n.findAnnounced(a.GetEtcdId()); at >= 0 {
			n.announced[at] = proto.CloneOf(a)
		} else {
			n.announced = append(n.announced, proto.CloneOf(a))
		}
	}))
	return nil
}

// withdraw deletes an announcement from c, which must not be shared yet.
func (c *cluster) withdraw(etcdID uint64) {
	if at := c.findAnnounced(etcdID); at >= 0 {
		c.announced = slices.Delete(slices.Clone(c.announced), at, at+1)
	}
}

func (c *cluster) findAnnounced(etcdID uint64) int {
	return slices.IndexFunc(c.announced, func(a *pb.Announcement) bool { return a.GetEtcdId() == etcdID })
}

// withoutMember removes a member, unless its incarnation differs from the requested one. With a
// tombstone, it records the incarnation as removed either way.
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

// refounded returns the cluster with a new id and survivor as its only member, who need not have a
// record. The other members are permanently removed, and so are the announced ones.
func (c *cluster) refounded(id, survivor string) *cluster {
	return c.changed(func(n *cluster) {
		n.id, n.members, n.announced, n.removed = id, nil, nil, slices.Clone(c.removed)
		for _, m := range c.members {
			if m.GetId() == survivor {
				m = proto.CloneOf(m)
				m.Nonvoting = false // the cluster needs a voter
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

// commandVersion returns the newest version that m can apply, or 1 if that is unknown.
func commandVersion(m *pb.Member) uint32 { return max(1, m.GetCommandVersion()) }

func (c *cluster) find(id string) (at int, found bool) {
	return slices.BinarySearchFunc(c.members, id, func(m *pb.Member, id string) int {
		return strings.Compare(m.GetId(), id)
	})
}

func (c *cluster) isRemoved(incarnation uint64) bool {
	return incarnation != 0 && slices.Contains(c.removed, incarnation)
}

// hashed sets the hash and the limits. Replicas of different releases must agree on the hash's
// framing: every field is hashed, each with its length.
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
		if m.GetNonvoting() { // since version 4, as is Drained
			b = appendFrame(b, 'o', 1)
		}
		if m.GetDrained() {
			b = appendFrame(b, 'd', 1)
		}
		if key := m.GetKey(); key != nil { // since version 6
			b = appendString(appendString(appendFrame(b, 'k', 1), key.GetAuthority()), string(key.GetHash()))
		}
		if id := m.GetEtcdId(); id != 0 { // since version 9, as are the URLs and the announcements
			b = appendFrame(b, 'I', id)
		}
		b = appendStrings(appendStrings(b, 'P', m.GetPeerUrls()), 'C', m.GetClientUrls())
	}
	for _, a := range c.announced {
		b = appendStrings(appendFrame(b, 'A', a.GetEtcdId()), 'P', a.GetPeerUrls())
		b = appendFrame(b, 't', uint64(a.GetTimeMs()))
		if a.GetLearner() {
			b = appendFrame(b, 'o', 1)
		}
		if id := a.GetReplaces(); id != "" { // since version 11, as is Drained
			b = appendString(appendFrame(b, 'r', 1), id)
		}
		if a.GetDrained() {
			b = appendFrame(b, 'd', 1)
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
	for _, p := range c.predecessors { // since version 10
		b = appendString(appendFrame(b, 'P', p.GetIndex()), p.GetClusterId())
	}
	for _, a := range c.archives { // since version 10
		b = appendArchive(b, a)
	}
	c.hash, c.limits = xxhash.Sum64(b), limitsOf(c)
	return c
}

func appendFrame(b []byte, kind byte, v uint64) []byte {
	return binary.LittleEndian.AppendUint64(append(b, kind), v)
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// appendStrings appends nothing for an empty list.
func appendStrings(b []byte, kind byte, all []string) []byte {
	for i, s := range all {
		b = appendString(appendFrame(b, kind, uint64(i)), s)
	}
	return b
}

func (s *State) setCluster(c *cluster) {
	s.cluster = c
	s.shared.Store(c)
}

// currentCluster takes no lock, because every request reads the limits.
func (s *State) currentCluster() *cluster { return s.shared.Load() }

// refoundedGap far exceeds the number of revisions, leases and sessions that a cluster can have
// created without its survivor knowing.
const refoundedGap = 10_000_000_000

// counterAfterRecovery returns the revision or id at which a survivor continues. Like [counterAbove],
// it uses the clock, because the survivor may have missed a restore, or the recovery of another member.
// A clock that is implausible or not clearly ahead is ignored.
func counterAfterRecovery(known uint64, nowMs int64) uint64 {
	if now := uint64(max(0, nowMs)) * 1000; nowMs >= earliestMs && nowMs <= latestMs && now > known+countsPerSecond {
		return now
	}
	return known + refoundedGap
}

// ForceNewCluster turns the state into that of a new cluster with a single member, as of the entry
// at index and the given time. It is not a command, and no other replica applies it.
//
// Revisions continue beyond any that the old cluster can have reached, and the history records that
// like a restore. A revision thus never denotes two states, fencing tokens keep growing, and watchers
// of the old cluster are told of the gap. Lease and session ids skip ahead too, so that an id known
// only to the old cluster is never valid.
func (s *State) ForceNewCluster(index, term uint64, now time.Time, clusterID, survivor string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.since(version10) {
		s.setCluster(s.cluster.endedAt(s.index))
	}
	s.setCluster(s.cluster.refounded(clusterID, survivor))
	s.index, s.term = index, term
	if !s.since(version9) { // earlier versions cannot record the gap, and no older member is left
		s.upgradeTo(version9)
		s.setCluster(s.cluster.changed(func(n *cluster) { n.minVersion = max(n.minVersion, version9) }))
	}
	nowMs := max(0, now.UnixMilli()) //nolint:forbidigo // the history shows wall-clock times
	s.continueAt(counterAfterRecovery(s.revision, nowMs), nowMs, nil, nil)
	s.lastID = counterAfterRecovery(s.lastID, nowMs)
	s.restartLeases()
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

// Announcements returns copies of the announcements of members, oldest first.
func (s *State) Announcements() (all []*pb.Announcement) {
	for _, a := range s.currentCluster().announced {
		all = append(all, proto.CloneOf(a))
	}
	return all
}

// Removed reports whether the incarnation was permanently removed. Only the last 1,024 removals are
// remembered.
func (s *State) Removed(incarnation uint64) bool {
	return s.currentCluster().isRemoved(incarnation)
}

// Encryption is a cluster's progress between plain text and TLS.
type Encryption struct {
	Step, Goal pb.Encryption

	// Authority is the fingerprint of the CA that signs node certificates. It is empty if each
	// node's flags configure its encryption.
	Authority string

	// Changes counts the steps taken. A member's record holds the last one that the member has
	// carried out.
	Changes uint64
}

// Next returns the next step toward the goal, or false at the goal.
func (e Encryption) Next() (step pb.Encryption, found bool) {
	switch {
	case e.Step < e.Goal:
		return e.Step + 1, true
	case e.Step > e.Goal:
		return e.Step - 1, true
	}
	return e.Step, false
}

// Encryption returns the cluster's encryption state.
func (s *State) Encryption() Encryption { return s.currentCluster().encryption }

func (s *State) setEncryption(change *pb.SetEncryption) error {
	if !s.since(version3) {
		return fmt.Errorf("%w: changing encryption requires version %d", ErrMinVersion, version3)
	}
	if step, ok := change.GetChange().(*pb.SetEncryption_Step); ok {
		was := s.cluster.encryption.Authority
		err := s.changeCluster(s.cluster.withEncryption(step.Step, change.GetAuthority()))
		if s.since(version6) && was != "" && was != s.cluster.encryption.Authority { // join tokens end with their authority
			s.access.Store(s.Access().WithoutJoins())
		}
		return err
	}
	return s.changeCluster(s.cluster.changed(func(n *cluster) { n.encryption.Goal = change.GetGoal() }), nil)
}

// withEncryption takes a step. Nodes can communicate only if they are at most one step apart, so it
// fails until all members have reached the current step.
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
	if was.Changes == 0 && step == pb.Encryption_ENCRYPTION_REQUIRED { // the cluster was created with TLS
		return c.changed(func(n *cluster) { n.encryption = Encryption{step, step, authority, 1} }), nil
	}
	if step != was.Step {
		if step != was.Step+1 && step != was.Step-1 {
			return nil, fmt.Errorf("%w: %v to %v is more than one step", ErrEncryptionStep, was.Step, step)
		}
		for _, m := range c.members {
			if m.GetEncryptionChange() != was.Changes {
				return nil, fmt.Errorf("%w: %s has not completed the previous step", ErrEncryptionStep, m.GetId())
			}
		}
	}
	return c.changed(func(n *cluster) { n.encryption = Encryption{step, was.Goal, authority, was.Changes + 1} }), nil
}
