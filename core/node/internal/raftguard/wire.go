package raftguard

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/guard"
)

// keyval sends three protocols in fields that hashicorp/raft fills with an address, but never reads. This file
// encodes and decodes them. Numbers are big-endian, and take 8 bytes unless the drawing says otherwise. No
// address starts with a zero byte, so a release that lacks a protocol ignores it.
//
// An attachment replaces the Leader field of an AppendEntries request. Its length gives its kind:
//
//	           +---+---------+
//	link test  | 0 | "links" |                       6 bytes, in a heartbeat; see linktest.go
//	           +---+---------+
//	commit     | 0 | commit  |                       9 bytes, in place of a stamp for an older release
//	           +---+---------+------------+
//	offer      | 0 | lease   | round trip |          17 bytes, in a heartbeat; see grantedlease.go
//	           +---+---------+------------+-------+
//	stamp      | 0 | commit  | run        | since |  25 bytes, in any other request; see sendtime.go
//	           +---+---------+------------+-------+
//
// A report replaces the address in the header of a response to a heartbeat or a request for a vote. Older
// releases end it after the wall clock or the flags, and later ones may append to it. The answer to a poll has
// a mark there instead; see earlyelection.go.
//
//	+---+-----+-------+---------+------+---------+------------+-----------+---------------+
//	| 0 | run | since | pending | last | typical | wall clock | flags (1) | longest lease |
//	+---+-----+-------+---------+------+---------+------------+-----------+---------------+
//	    '--- clock ---'---------- disk ----------'
//
// A tag names the sender's cluster; see othercluster.go. It ends the Leader field of a heartbeat or a snapshot,
// and the Candidate field of a request for a vote. No attachment has the length of another with a tag. A stamp
// must keep its length, so its tag is the upper half of its run.
//
//	+-----------------------+---+-----------+---------+
//	| address or attachment | 0 | "cluster" | tag (4) |
//	+-----------------------+---+-----------+---------+

const (
	toldBytes    = 1 + 8
	offerBytes   = 1 + 2*8
	stampedBytes = 1 + 3*8
	reportBytes  = 1 + 6*8 // up to the flags

	linkTestMark   = "\x00links"
	precedenceMark = "\x00precedes" // the verdict precedes
	followerMark   = "\x00follows"  // a node that does not lead, to a poll with an empty log
	tagPrefix      = "\x00cluster"
)

// encode returns a zero byte and the numbers, with capacity for size bytes.
func encode(size int, numbers ...uint64) []byte {
	b := make([]byte, 1, size)
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

// numberAt and durationAt return the number i of those that were given to encode.
func numberAt(b []byte, i int) uint64          { return binary.BigEndian.Uint64(b[1+8*i:]) }
func durationAt(b []byte, i int) time.Duration { return time.Duration(numberAt(b, i)) }

// isEncoded reports whether b is a result of encode with that size, and no address.
func isEncoded(b []byte, size int) bool { return len(b) == size && b[0] == 0 }

func leaderOf(request *raft.AppendEntriesRequest) *[]byte {
	return &request.Leader //nolint:staticcheck // deprecated, and still sent
}

// attachment returns the Leader field of a request without the tag.
func attachment(request *raft.AppendEntriesRequest) []byte {
	field, _ := cutTag(*leaderOf(request))
	return field
}

func attachLinkTest(request *raft.AppendEntriesRequest) { *leaderOf(request) = []byte(linkTestMark) }

// AsksForLinkTest reports whether a request comes from [Raft.AskForLinkTest].
func AsksForLinkTest(request *raft.AppendEntriesRequest) bool {
	return string(attachment(request)) == linkTestMark
}

// attachCommit stores the commit index in a request before transport/guard caps it at what the request proves.
// A follower needs the real one to tell how stale its state is.
func attachCommit(request *raft.AppendEntriesRequest) {
	if told := request.LeaderCommitIndex; told > guard.ProvenCommit(request) {
		*leaderOf(request) = encode(toldBytes, told)
	}
}

// attachedCommit returns the leader's commit index at the time it sent request.
func attachedCommit(request *raft.AppendEntriesRequest) uint64 {
	if b := attachment(request); isEncoded(b, toldBytes) || isEncoded(b, stampedBytes) {
		return numberAt(b, 0)
	}
	return request.LeaderCommitIndex
}

// PermitEarlyElection returns a copy of a heartbeat that lets its receiver replace the sender early, once
// the given lease has expired. It also tells the round trip, which a follower cannot measure.
func PermitEarlyElection(heartbeat *raft.AppendEntriesRequest, lease, roundTrip time.Duration) *raft.AppendEntriesRequest {
	c := *heartbeat
	*leaderOf(&c) = encode(offerBytes, uint64(lease), uint64(roundTrip))
	return &c
}

// attachedOffer returns what [PermitEarlyElection] has stored in a heartbeat, if anything.
func attachedOffer(heartbeat *raft.AppendEntriesRequest) (lease, roundTrip time.Duration, ok bool) {
	if b := attachment(heartbeat); isEncoded(b, offerBytes) {
		return durationAt(b, 0), durationAt(b, 1), true
	}
	return 0, 0, false
}

// attachStamp stores a commit index in a request, with a time at which it was current.
func attachStamp(request *raft.AppendEntriesRequest, commit uint64, sent reading) {
	*leaderOf(request) = encode(stampedBytes, commit, sent.run, uint64(sent.since))
}

// attachedTime returns the time that attachStamp has stored in request, if any.
func attachedTime(request *raft.AppendEntriesRequest) (sent reading, ok bool) {
	if b := *leaderOf(request); isEncoded(b, stampedBytes) {
		return reading{numberAt(b, 1), durationAt(b, 2)}, true
	}
	return reading{}, false
}

// A report is what a member says about itself.
type report struct {
	clock     reading
	disk      Disk
	unixMilli int64
	flags     byte
	lease     time.Duration // the longest that it grants; 0 if it does not say
}

// The flags of a report.
const (
	linksPassed   = 1 << iota // see linktest.go
	leaseWithheld             // see grantedlease.go
	cannotForward             // see linktest.go
)

func (p report) encode() []byte {
	b := encode(reportBytes+1+8, p.clock.run, uint64(p.clock.since), uint64(p.disk.Pending), uint64(p.disk.Last), uint64(p.disk.Typical), uint64(p.unixMilli))
	return binary.BigEndian.AppendUint64(append(b, p.flags), uint64(p.lease))
}

// reportIn returns the report in the address of a response, if it has one.
func reportIn(b []byte) (p report, ok bool) {
	if len(b) < reportBytes || b[0] != 0 {
		return p, false
	}
	p.clock, p.unixMilli = reading{numberAt(b, 0), durationAt(b, 1)}, int64(numberAt(b, 5))
	p.disk = Disk{durationAt(b, 2), durationAt(b, 3), durationAt(b, 4)}
	if b = b[reportBytes:]; len(b) > 0 {
		p.flags = b[0]
	}
	if len(b) >= 1+8 {
		p.lease = durationAt(b, 0)
	}
	return p, true
}

// clusterTag is a hash of a cluster's id, or 0 for none.
type clusterTag uint32

func tagOf(clusterID string) clusterTag {
	if clusterID == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(clusterID))
	return clusterTag(max(binary.BigEndian.Uint32(sum[:]), 1))
}

// newRun returns the run of a node that is starting. It is even, because the last release takes an odd one to
// have no tag.
func (t clusterTag) newRun() uint64 { return t.inRun(2 + 2*rand.Uint64N(1<<31-1)) }

// inRun returns run with the tag. The result for an unknown run matches no node's.
func (t clusterTag) inRun(run uint64) uint64 { return uint64(t)<<32 | run&(1<<32-1) }

// after returns a copy of field that ends with the tag.
func (t clusterTag) after(field []byte) []byte {
	return slices.Concat(field, []byte(tagPrefix), binary.BigEndian.AppendUint32(nil, uint32(t)))
}

// cutTag is the inverse of [clusterTag.after].
func cutTag(field []byte) (before []byte, t clusterTag) {
	end := max(len(field)-4, 0)
	if before, ok := bytes.CutSuffix(field[:end], []byte(tagPrefix)); ok {
		return before, clusterTag(binary.BigEndian.Uint32(field[end:]))
	}
	return field, 0
}

func (r *Raft) tagVote(request *raft.RequestVoteRequest) *raft.RequestVoteRequest {
	c := *request
	c.Candidate = r.cluster.after(c.Candidate) //nolint:staticcheck // deprecated, and still sent
	return &c
}

func (r *Raft) tagSnapshot(request *raft.InstallSnapshotRequest) *raft.InstallSnapshotRequest {
	c := *request
	c.Leader = r.cluster.after(c.Leader)
	return &c
}

// attachedTag returns the tag of a request, or 0.
func attachedTag(request *raft.AppendEntriesRequest) clusterTag {
	if sent, ok := attachedTime(request); ok {
		return clusterTag(sent.run >> 32)
	}
	_, tag := cutTag(*leaderOf(request))
	return tag
}
