package members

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

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// MaxURLs bounds a member's peer URLs, and its client URLs, in bytes with commas between them.
const MaxURLs = 4 << 10

// maxAnnouncements bounds the members that were added and have not started.
const maxAnnouncements = 64

// HashID returns the id in etcd's API of a cluster, or of a member that has no stored id. It fits in an
// int64.
func HashID(name string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name))
	return h.Sum64() >> 1
}

// EtcdIDOf returns the id in etcd's API of the named member, whose record may be nil.
func EtcdIDOf(name string, m *pb.Member) uint64 { return cmp.Or(m.GetEtcdId(), HashID(name)) }

// AnnounceMember records a member that has yet to start, and returns its id: wanted, or a random one if
// that is 0. A node that joins at one of the URLs gets that id and role. A refusal is a *[Refusal];
// other errors are those of [Log.Propose].
func (mg *Manager) AnnounceMember(ctx context.Context, wanted uint64, urls []string, learner bool) (id uint64, err error) {
	if err := mg.lockEstablished(ctx); err != nil {
		return 0, err
	}
	defer mg.unlock()
	if err := mg.checkPeerURLs(0, urls); err != nil {
		return 0, err
	}
	switch {
	case wanted != 0 && mg.isListed(wanted):
		return 0, refuse(api.RefusedIDClash, "another member has the id %x", wanted)
	case len(mg.raft.State().Announcements()) >= maxAnnouncements:
		return 0, refuse(api.RefusedInvalid, "%d members were added and have not started: start or remove them first", maxAnnouncements)
	}
	id = cmp.Or(wanted, newEtcdID())
	if err := mg.announce(ctx, &pb.Announcement{EtcdId: id, PeerUrls: urls, Learner: learner}); err != nil {
		return 0, err
	}
	mg.log.Info("a member was announced", "etcd_id", fmt.Sprintf("%x", id), "peer_urls", urls, "learner", learner)
	return id, nil
}

// SetPeerURLs changes the peer URLs that etcd's API lists for a member or an announcement. A member
// moves only when it restarts at another address. The errors are those of [Manager.AnnounceMember].
func (mg *Manager) SetPeerURLs(ctx context.Context, etcdID uint64, urls []string) error {
	if err := mg.lockEstablished(ctx); err != nil {
		return err
	}
	defer mg.unlock()
	if !mg.isListed(etcdID) {
		return errNotListed(etcdID)
	}
	if err := mg.checkPeerURLs(etcdID, urls); err != nil {
		return err
	}
	a := mg.announcement(etcdID)
	if a != nil {
		a.PeerUrls = urls
		if err := mg.raft.Propose(ctx, command.AnnounceMember(a)); err != nil {
			return err
		}
	}
	if name := mg.cfg.NameOf(etcdID); name != "" {
		return unknownIf(a != nil, mg.setRole(ctx, name, func(m *pb.Member) { m.PeerUrls = urls }))
	}
	return nil
}

// RemoveByEtcdID is [Manager.Remove], without force, for the member or announcement with the given id in
// etcd's API.
func (mg *Manager) RemoveByEtcdID(ctx context.Context, etcdID uint64) error {
	if err := mg.lockEstablished(ctx); err != nil {
		return err
	}
	defer mg.unlock()
	if name := mg.cfg.NameOf(etcdID); name != "" {
		return mg.removeLocked(ctx, name, false)
	}
	if mg.announcement(etcdID) == nil {
		return errNotListed(etcdID)
	}
	return mg.raft.Propose(ctx, command.WithdrawMember(etcdID))
}

func errNotListed(etcdID uint64) error {
	return refuse(api.RefusedNotMember, "no member has the id %x", etcdID)
}

// checkPeerURLs returns an error unless the member with the given id, or a new one if that is 0, can
// have these URLs.
func (mg *Manager) checkPeerURLs(etcdID uint64, urls []string) error {
	if len(urls) == 0 || len(strings.Join(urls, ",")) > MaxURLs || strings.Contains(strings.Join(urls, ""), ",") {
		return refuse(api.RefusedInvalid, "a member needs peer URLs without commas, of at most %d bytes in all", MaxURLs)
	}
	clash := func(id uint64, addrs []string) error {
		if id == etcdID || !hasAddr(urls, addrs...) {
			return nil
		}
		return refuse(api.RefusedAddressClash, "one of the peer URLs belongs to member %x", id)
	}
	for _, s := range mg.servers() {
		m := mg.record(string(s.ID))
		if err := clash(EtcdIDOf(string(s.ID), m), append(addrsOf(m.GetPeerUrls()), string(s.Address))); err != nil {
			return err
		}
	}
	for _, a := range mg.raft.State().Announcements() {
		if err := clash(a.GetEtcdId(), addrsOf(a.GetPeerUrls())); err != nil {
			return err
		}
	}
	return nil
}

func (mg *Manager) announce(ctx context.Context, a *pb.Announcement) error {
	a.TimeMs = time.Now().UnixMilli() //nolint:forbidigo // a calendar time that is recorded
	return mg.raft.Propose(ctx, command.AnnounceMember(a))
}

// withdraw deletes the announcement of a member, and reports whether it had one.
func (mg *Manager) withdraw(ctx context.Context, id string) (found bool, err error) {
	a := mg.announcement(EtcdIDOf(id, cmp.Or(mg.record(id), mg.predecessor(id, nil))))
	if a == nil {
		return false, nil
	}
	return true, mg.raft.Propose(ctx, command.WithdrawMember(a.GetEtcdId()))
}

// announcement returns the announcement with the given id, or nil.
func (mg *Manager) announcement(etcdID uint64) *pb.Announcement {
	for _, a := range mg.raft.State().Announcements() {
		if a.GetEtcdId() == etcdID {
			return a
		}
	}
	return nil
}

func (mg *Manager) isListed(etcdID uint64) bool {
	return mg.cfg.NameOf(etcdID) != "" || mg.announcement(etcdID) != nil
}

// newEtcdID returns an id that no member has had, with overwhelming probability. It fits in an int64.
func newEtcdID() uint64 { return 1 + rand.Uint64N(math.MaxInt64) }

// newRecord returns the record of a node that joins with r. recorded is the one it replaces, if any.
func (mg *Manager) newRecord(r JoinRequest, recorded *pb.Member) *pb.Member {
	inherited := mg.predecessor(r.ID, recorded)
	before := cmp.Or(inherited, recorded)
	m := mg.withListing(initialRecord(r, before), r, before)
	if before != nil {
		m.EtcdId = EtcdIDOf(r.ID, before)
	}
	addrs := append(addrsOf(splitURLs(r.PeerURLs)), r.RaftAddr)
	for _, a := range mg.raft.State().Announcements() {
		if !hasAddr(a.GetPeerUrls(), addrs...) && a.GetEtcdId() != r.EtcdID {
			continue
		}
		if inherited != nil && a.GetEtcdId() == m.GetEtcdId() {
			break // the role may have changed since it was announced
		}
		// Another node may be joining at a second URL of the announcement.
		if taken := mg.cfg.NameOf(a.GetEtcdId()); taken == "" || taken == r.ID {
			m.EtcdId, m.PeerUrls, m.Nonvoting = a.GetEtcdId(), a.GetPeerUrls(), a.GetLearner()
			break
		}
	}
	m.EtcdId = cmp.Or(m.GetEtcdId(), newEtcdID())
	return m
}

// withListing gives m, the new record of the node that sends r, its id and URLs for etcd's API. old is
// its previous record, or nil.
func (mg *Manager) withListing(m *pb.Member, r JoinRequest, old *pb.Member) *pb.Member {
	m.EtcdId, m.PeerUrls, m.ClientUrls = old.GetEtcdId(), old.GetPeerUrls(), splitURLs(r.ClientURLs)
	if r.Incarnation == 0 && r.ClientURLs == "" { // a third party sent the request
		m.ClientUrls = old.GetClientUrls()
	}
	// Stored URLs that lack the current address are those of a move that is still to come.
	if len(m.GetPeerUrls()) == 0 || old.GetRaftAddr() != r.RaftAddr && !hasAddr(m.GetPeerUrls(), r.RaftAddr) {
		m.PeerUrls = splitURLs(r.PeerURLs)
	}
	if m.GetEtcdId() == 0 && r.EtcdID != 0 && !mg.isTaken(r.EtcdID) {
		m.EtcdId = r.EtcdID
	}
	return m
}

// isTaken reports whether a record or an announcement has the given id.
func (mg *Manager) isTaken(etcdID uint64) bool {
	return mg.announcement(etcdID) != nil ||
		slices.ContainsFunc(mg.raft.State().Members(), func(m *pb.Member) bool { return EtcdIDOf(m.GetId(), m) == etcdID })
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
