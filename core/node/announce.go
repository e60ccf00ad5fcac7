package node

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// MaxURLs bounds a member's peer URLs, and its client URLs, in bytes with commas between them.
const MaxURLs = 4 << 10

const (
	// listingVersion is the first version with announcements, and with ids and URLs in member records.
	listingVersion = 9

	maxAnnouncements = 64
)

// An Announcement is a member that was added through etcd's API and has not finished joining.
type Announcement struct {
	ID       uint64 // in etcd's API
	PeerURLs []string
	Learner  bool // it stays a nonvoter until it is promoted
	Time     time.Time
}

// HashID returns the id in etcd's API of a cluster, or of a member that has no stored id. It fits in an
// int64.
func HashID(name string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name))
	return h.Sum64() >> 1
}

// etcdIDOf returns the id in etcd's API of the named member, whose record may be nil.
func etcdIDOf(name string, m *pb.Member) uint64 { return cmp.Or(m.GetEtcdId(), HashID(name)) }

// EtcdID returns this node's id in etcd's API. A joining node learns it from the log.
func (n *Node) EtcdID() uint64 {
	if id := n.etcdID.Load(); id != 0 {
		return id
	}
	caughtUp, m := n.CaughtUp(), n.record(n.cfg.ID)
	// The state may still have the member that this node has replaced.
	if m == nil || m.GetIncarnation() != 0 && m.GetIncarnation() != n.cfg.Incarnation {
		return cmp.Or(n.loggedRecords()[n.cfg.ID].GetEtcdId(), n.cfg.EtcdID, HashID(n.cfg.ID))
	}
	id := etcdIDOf(n.cfg.ID, m)
	if caughtUp && !m.GetJoining() && (m.GetEtcdId() != 0 || n.cfg.EtcdID == 0) {
		n.etcdID.Store(id)
	}
	return id
}

// announced returns the announcements, except those of members that have joined.
func (n *Node) announced(members []Member) (all []Announcement) {
	for _, a := range n.state().Announcements() {
		if !slices.ContainsFunc(members, func(m Member) bool { return m.EtcdID == a.GetEtcdId() && !m.Joining }) {
			all = append(all, Announcement{a.GetEtcdId(), a.GetPeerUrls(), a.GetLearner(), time.UnixMilli(a.GetTimeMs())}) //nolint:forbidigo // a calendar time that is recorded
		}
	}
	return all
}

// AnnounceMember records a member that has yet to start, and returns its id: a.ID, or a random one if
// that is 0. A node that joins at one of the URLs gets that id and role. The error wraps
// [command.ErrTooNew] while a member runs an older release. A refusal is a *[Refusal]; other errors are
// those of [Node.Propose].
func (n *Node) AnnounceMember(ctx context.Context, a Announcement) (id uint64, err error) {
	if err := n.lockEstablished(ctx); err != nil {
		return 0, err
	}
	defer n.unlockMembership()
	if err := n.checkPeerURLs(0, a.PeerURLs); err != nil {
		return 0, err
	}
	switch {
	case a.ID != 0 && n.isListed(a.ID):
		return 0, &Refusal{RefusedIDClash, fmt.Sprintf("another member has the id %x", a.ID)}
	case len(n.state().Announcements()) >= maxAnnouncements:
		return 0, &Refusal{RefusedInvalid, fmt.Sprintf("%d members were added and have not started: start or remove them first", maxAnnouncements)}
	}
	id = cmp.Or(a.ID, newEtcdID())
	if err := n.announce(ctx, id, a.PeerURLs, a.Learner); err != nil {
		return 0, err
	}
	n.log.Info("a member was announced", "etcd_id", fmt.Sprintf("%x", id), "peer_urls", a.PeerURLs, "learner", a.Learner)
	return id, nil
}

// SetPeerURLs changes the peer URLs that etcd's API lists for a member or an announcement. A member
// moves only when it restarts at another address. The errors are those of [Node.AnnounceMember].
func (n *Node) SetPeerURLs(ctx context.Context, etcdID uint64, urls []string) error {
	if err := n.lockEstablished(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	if !n.isListed(etcdID) {
		return errNotListed(etcdID)
	}
	if err := n.checkPeerURLs(etcdID, urls); err != nil {
		return err
	}
	if a := n.announcement(etcdID); a != nil {
		a.PeerUrls = urls
		if err := n.propose(ctx, command.AnnounceMember(a)); err != nil {
			return err
		}
	}
	if name := n.nameOf(etcdID); name != "" {
		return n.setRole(ctx, name, func(m *pb.Member) { m.PeerUrls = urls })
	}
	return nil
}

// RemoveByEtcdID is [Node.Remove], without force, for the member or announcement with the given id in
// etcd's API.
func (n *Node) RemoveByEtcdID(ctx context.Context, etcdID uint64) error {
	if err := n.lockEstablished(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	if name := n.nameOf(etcdID); name != "" {
		return n.removeLocked(ctx, name, false)
	}
	if n.announcement(etcdID) == nil {
		return errNotListed(etcdID)
	}
	return n.withdraw(ctx, etcdID)
}

func errNotListed(etcdID uint64) error {
	return &Refusal{RefusedNotMember, fmt.Sprintf("no member has the id %x", etcdID)}
}

// lockEstablished takes the membership lock once this node leads and knows the members.
func (n *Node) lockEstablished(ctx context.Context) error {
	if !n.awaitEstablished(ctx) {
		return n.notLeader(ctx)
	}
	return n.lockAsLeader(ctx)
}

// checkPeerURLs returns an error unless the member with the given id, or a new one if that is 0, can
// have these URLs.
func (n *Node) checkPeerURLs(etcdID uint64, urls []string) error {
	if len(urls) == 0 || len(strings.Join(urls, ",")) > MaxURLs || strings.Contains(strings.Join(urls, ""), ",") {
		return &Refusal{RefusedInvalid, fmt.Sprintf("a member needs peer URLs without commas, of at most %d bytes in all", MaxURLs)}
	}
	clash := func(id uint64, addrs []string) error {
		if id == etcdID || !hasAddr(urls, addrs...) {
			return nil
		}
		return &Refusal{RefusedAddressClash, fmt.Sprintf("one of the peer URLs belongs to member %x", id)}
	}
	for _, s := range n.servers() {
		m := n.record(string(s.ID))
		if err := clash(etcdIDOf(string(s.ID), m), append(addrsOf(m.GetPeerUrls()), string(s.Address))); err != nil {
			return err
		}
	}
	for _, a := range n.state().Announcements() {
		if err := clash(a.GetEtcdId(), addrsOf(a.GetPeerUrls())); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) announce(ctx context.Context, etcdID uint64, urls []string, learner bool) error {
	now := time.Now().UnixMilli() //nolint:forbidigo // a calendar time that is recorded
	return n.propose(ctx, command.AnnounceMember(&pb.Announcement{EtcdId: etcdID, PeerUrls: urls, Learner: learner, TimeMs: now}))
}

// withdraw deletes the announcement with the given id, if there is one.
func (n *Node) withdraw(ctx context.Context, etcdID uint64) error {
	if n.announcement(etcdID) == nil {
		return nil
	}
	return n.propose(ctx, command.WithdrawMember(etcdID))
}

// announcement returns the announcement with the given id, or nil.
func (n *Node) announcement(etcdID uint64) *pb.Announcement {
	for _, a := range n.state().Announcements() {
		if a.GetEtcdId() == etcdID {
			return a
		}
	}
	return nil
}

// nameOf returns the name of the member with the given id in etcd's API, or "".
func (n *Node) nameOf(etcdID uint64) string {
	for _, m := range n.Cluster().Members {
		if m.EtcdID == etcdID && etcdID != 0 {
			return m.ID
		}
	}
	return ""
}

func (n *Node) isListed(etcdID uint64) bool {
	return n.nameOf(etcdID) != "" || n.announcement(etcdID) != nil
}

// newEtcdID returns an id that no member has had, with overwhelming probability. It fits in an int64.
func newEtcdID() uint64 { return 1 + rand.Uint64N(math.MaxInt64) } //nolint:gosec // not a secret

// newRecord returns the record of a node that joins with r. before is the member it replaces, if any.
func (n *Node) newRecord(r JoinRequest, before *pb.Member) *pb.Member {
	m := n.withListing(r.initialRecord(before), r, before)
	if n.replica.version.Load() < listingVersion {
		return m
	}
	if before != nil {
		m.EtcdId = etcdIDOf(r.ID, before)
	}
	addrs := append(addrsOf(splitURLs(r.PeerURLs)), r.RaftAddr)
	for _, a := range n.state().Announcements() {
		if !hasAddr(a.GetPeerUrls(), addrs...) && a.GetEtcdId() != r.EtcdID {
			continue
		}
		// Another node may be joining at a second URL of the announcement.
		if taken := n.nameOf(a.GetEtcdId()); taken == "" || taken == r.ID {
			m.EtcdId, m.PeerUrls, m.Nonvoting = a.GetEtcdId(), a.GetPeerUrls(), a.GetLearner()
			break
		}
	}
	m.EtcdId = cmp.Or(m.GetEtcdId(), newEtcdID())
	return m
}

// withListing gives m, the new record of the node that sends r, its id and URLs for etcd's API. old is
// its previous record, or nil.
func (n *Node) withListing(m *pb.Member, r JoinRequest, old *pb.Member) *pb.Member {
	if n.replica.version.Load() < listingVersion {
		return m
	}
	m.EtcdId, m.PeerUrls, m.ClientUrls = old.GetEtcdId(), old.GetPeerUrls(), splitURLs(r.ClientURLs)
	if r.Incarnation == 0 && r.ClientURLs == "" { // a third party sent the request
		m.ClientUrls = old.GetClientUrls()
	}
	// Stored URLs that lack the current address are those of a move that is still to come.
	if len(m.GetPeerUrls()) == 0 || old.GetRaftAddr() != r.RaftAddr && !hasAddr(m.GetPeerUrls(), r.RaftAddr) {
		m.PeerUrls = splitURLs(r.PeerURLs)
	}
	if m.GetEtcdId() == 0 && r.EtcdID != 0 && !n.isTaken(r.EtcdID) {
		m.EtcdId = r.EtcdID
	}
	return m
}

// isTaken reports whether a record or an announcement has the given id.
func (n *Node) isTaken(etcdID uint64) bool {
	return n.announcement(etcdID) != nil ||
		slices.ContainsFunc(n.state().Members(), func(m *pb.Member) bool { return etcdIDOf(m.GetId(), m) == etcdID })
}

// prepareReplacement is called before the member old gives way to next. An announcement keeps the id
// if the leader fails in between, or if the new node falls silent. The caller must hold the membership
// lock.
func (n *Node) prepareReplacement(ctx context.Context, old, next *pb.Member) error {
	if old == nil || old.GetJoining() || len(next.GetPeerUrls()) == 0 || n.announcement(next.GetEtcdId()) != nil {
		return nil
	}
	return n.announce(ctx, next.GetEtcdId(), next.GetPeerUrls(), next.GetNonvoting())
}

func splitURLs(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

// addrsOf returns the host and port of each URL.
func addrsOf(urls []string) (addrs []string) {
	for _, text := range urls {
		if u, err := url.Parse(text); err == nil {
			addrs = append(addrs, u.Host)
		}
	}
	return addrs
}

// hasAddr reports whether one of the URLs leads to one of the addresses. It resolves no names.
func hasAddr(urls []string, addrs ...string) bool {
	return slices.ContainsFunc(addrsOf(urls), func(a string) bool {
		return slices.ContainsFunc(addrs, func(b string) bool { return strings.EqualFold(a, b) })
	})
}
