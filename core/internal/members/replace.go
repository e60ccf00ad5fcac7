package members

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A replacement deletes one record before it writes the next, and that one is deleted too if the new
// node falls silent. Until the node has caught up, an announcement therefore holds what it inherits.
// An announcement has no fields for a name or for draining, so its last URL is a note with those, such as
// keyval:replaces?drained=true&id=node3. Only this package sees the note.
const (
	notePrefix = "keyval:replaces?"

	// noteVersion is the first version whose nodes do not take a note for a peer URL.
	noteVersion = 11

	// noteTimeout is how long an announcement without peer URLs waits for the node to return. No API
	// lists it, so an operator would not know to remove it.
	noteTimeout = time.Hour
)

// PeerURLs returns the peer URLs of an announcement. One that has none must not be listed.
func PeerURLs(a *pb.Announcement) []string {
	urls := a.GetPeerUrls()
	if last := len(urls) - 1; last >= 0 && strings.HasPrefix(urls[last], notePrefix) {
		return urls[:last]
	}
	return urls
}

// noteOf returns the rest of an announcement's URLs: its note, or nothing.
func noteOf(a *pb.Announcement) []string { return a.GetPeerUrls()[len(PeerURLs(a)):] }

// replacedBy returns what an announcement holds of a replaced member, or nil if it has no note.
func replacedBy(a *pb.Announcement) *pb.Member {
	note := noteOf(a)
	if len(note) == 0 {
		return nil
	}
	values, _ := url.ParseQuery(strings.TrimPrefix(note[0], notePrefix)) // saveRole has encoded it
	return &pb.Member{
		Id: values.Get("id"), EtcdId: a.GetEtcdId(), PeerUrls: PeerURLs(a),
		Nonvoting: a.GetLearner(), Drained: values.Get("drained") == "true",
	}
}

// predecessor returns the member whose role a node with this id inherits, or nil.
func (mg *Manager) predecessor(id string, recorded *pb.Member) *pb.Member {
	if recorded != nil {
		if recorded.GetJoining() && replacedBy(mg.announcement(recorded.GetEtcdId())).GetId() != id {
			return nil // it has not been a member yet
		}
		return asJoined(recorded)
	}
	for _, a := range mg.raft.State().Announcements() {
		// A node with another name may be joining at the announced URL.
		if m := replacedBy(a); m != nil && m.GetId() == id && mg.cfg.NameOf(m.GetEtcdId()) == "" {
			return m
		}
	}
	return nil
}

// saveRole announces next, if that inherits from the record old, which is about to be deleted. The caller
// must hold the membership lock.
func (mg *Manager) saveRole(ctx context.Context, old, next *pb.Member) error {
	if old == nil || mg.predecessor(old.GetId(), old) == nil {
		return nil
	}
	urls := slices.Clone(next.GetPeerUrls())
	if mg.raft.Version() >= noteVersion {
		urls = append(urls, fmt.Sprintf("%sdrained=%t&id=%s", notePrefix, next.GetDrained(), url.QueryEscape(next.GetId())))
	}
	if len(urls) == 0 {
		return nil
	}
	return mg.announce(ctx, next.GetEtcdId(), urls, next.GetNonvoting())
}

// expireNotes withdraws the unlisted announcements of abandoned replacements. The caller must hold the
// membership lock.
func (mg *Manager) expireNotes(ctx context.Context) {
	for _, a := range mg.raft.State().Announcements() {
		if len(PeerURLs(a)) > 0 || mg.record(replacedBy(a).GetId()).GetJoining() {
			continue
		}
		if time.Since(time.UnixMilli(a.GetTimeMs())) > noteTimeout { //nolint:forbidigo // a calendar time that is recorded
			mg.tryPropose(ctx, command.WithdrawMember(a.GetEtcdId()))
		}
	}
}
