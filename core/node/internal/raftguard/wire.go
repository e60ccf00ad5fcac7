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

// transport/guard caps a request's commit index at what the request proves. But a follower needs
// the leader's real commit index to tell how stale its state is. keyval puts that index in the
// Leader field, which hashicorp/raft still sends but no receiver reads, since the header has the
// same information. It follows a byte that no address starts with. Nodes that do not know this
// ignore it. The time of sending follows the index, if the receiver can read it; see sendtime.go.

// The lengths of the Leader field with a commit index, and with the time as well.
const (
	toldBytes    = 1 + 8
	stampedBytes = toldBytes + readingBytes
)

// attachCommit stores the commit index in a request before it is capped.
func attachCommit(request *raft.AppendEntriesRequest) {
	if told := request.LeaderCommitIndex; told > guard.ProvenCommit(request) {
		request.Leader = binary.BigEndian.AppendUint64([]byte{0}, told) //nolint:staticcheck // deprecated, and still sent
	}
}

// attachedCommit returns the leader's commit index at the time it sent request.
func attachedCommit(request *raft.AppendEntriesRequest) uint64 {
	if told := attachment(request); (len(told) == toldBytes || len(told) == stampedBytes) && told[0] == 0 {
		return binary.BigEndian.Uint64(told[1:])
	}
	return request.LeaderCommitIndex
}

// attachStamp stores a commit index in a request, with a time at which it was current.
func attachStamp(request *raft.AppendEntriesRequest, commit uint64, sent reading) {
	request.Leader = sent.append(binary.BigEndian.AppendUint64(make([]byte, 1, stampedBytes), commit)) //nolint:staticcheck // deprecated, and still sent
}

// attachedTime returns the time that attachStamp has stored in request, if any.
func attachedTime(request *raft.AppendEntriesRequest) (sent reading, ok bool) {
	if told := request.Leader; len(told) == stampedBytes && told[0] == 0 { //nolint:staticcheck // deprecated, and still sent
		return readingIn(told[toldBytes:]), true
	}
	return reading{}, false
}

// offerBytes is the length of the Leader field (see toldcommit.go) with a lease and a round trip.
const offerBytes = 1 + 8 + 8

// PermitEarlyElection returns a copy of a heartbeat that lets its receiver replace the sender early, once
// the given lease has expired. It also tells the round trip, which a follower cannot measure.
func PermitEarlyElection(heartbeat *raft.AppendEntriesRequest, lease, roundTrip time.Duration) *raft.AppendEntriesRequest {
	c := *heartbeat
	b := binary.BigEndian.AppendUint64(make([]byte, 1, offerBytes), uint64(lease))
	c.Leader = binary.BigEndian.AppendUint64(b, uint64(roundTrip)) //nolint:staticcheck // deprecated, and still sent
	return &c
}

// linkTestMark is the Leader field of such a heartbeat; see toldcommit.go.
const linkTestMark = "\x00links"

// AsksForLinkTest reports whether a request comes from [Raft.AskForLinkTest].
func AsksForLinkTest(request *raft.AppendEntriesRequest) bool {
	return string(attachment(request)) == linkTestMark
}

const readingBytes = 16

func (r reading) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, r.run), uint64(r.since))
}

func readingIn(b []byte) reading {
	return reading{binary.BigEndian.Uint64(b), time.Duration(binary.BigEndian.Uint64(b[8:]))}
}

// reportBytes is the length of a report: a byte that no address starts with, the monotonic clock, the
// disk, and the wall clock.
const reportBytes = 1 + readingBytes + diskBytes + 8

// The flags in the byte that follows a report. Older releases send none.
const (
	linksPassed   = 1 << iota // see linktest.go
	leaseWithheld             // see grantedlease.go
	cannotForward             // see linktest.go
)

// leaseIn returns the longest lease that a member grants, which follows the flags. It is 0 for older releases.
func leaseIn(report []byte) time.Duration {
	if len(report) < reportBytes+1+8 || report[0] != 0 {
		return 0
	}
	return time.Duration(binary.BigEndian.Uint64(report[reportBytes+1:]))
}

func flagsIn(report []byte) byte {
	if len(report) <= reportBytes || report[0] != 0 {
		return 0
	}
	return report[reportBytes]
}

const diskBytes = 24

func (d Disk) append(b []byte) []byte {
	for _, v := range [...]time.Duration{d.Pending, d.Last, d.Typical} {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	return b
}

func diskIn(b []byte) Disk {
	at := func(i int) time.Duration { return time.Duration(binary.BigEndian.Uint64(b[8*i:])) }
	return Disk{at(0), at(1), at(2)}
}

// These replace the address in the header of an answer; see sendtime.go.
const (
	precedenceMark = "\x00precedes" // the verdict precedes
	followerMark   = "\x00follows"  // a node that does not lead, to a poll with an empty log
)

// clusterTag is a hash of a cluster's id, or 0 for none.
type clusterTag uint32

// tagPrefix precedes the tag at the end of a field. No tagged field has a length that toldcommit.go or
// grantedlease.go recognize.
const tagPrefix = "\x00cluster"

func tagOf(clusterID string) clusterTag {
	if clusterID == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(clusterID))
	return clusterTag(max(binary.BigEndian.Uint32(sum[:]), 1))
}

// newRun returns the run of a node that is starting.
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

// attachment returns the Leader field of a request without the tag.
func attachment(request *raft.AppendEntriesRequest) []byte {
	field, _ := cutTag(request.Leader) //nolint:staticcheck // deprecated, and still sent
	return field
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
