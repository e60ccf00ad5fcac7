package raftguard

import (
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/guard"
)

// Members of other releases send and expect these bytes. Never change them.
const (
	goldenAddress = "613a31" // a:1
	goldenTag     = " 00636c7573746572 d0f631ca"
	goldenCommit  = "00 0000000000000384"
	goldenStamp   = "00 0000000000000000 d0f631ca00000002 000000003b9aca00"
	goldenOffer   = "00 000000001dcd6500 00000000000f4240"
	goldenLinks   = "00 6c696e6b73"
	goldenReport  = "00 d0f631ca00000002 000000003b9aca00 0000000000000000 0000000000000005 0000000000000004 000000dc6acfafe8"
	goldenFlags   = " 07"
	goldenLease   = " 000000000ee6b280"
)

func unhex(t *testing.T, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func leaderField(r *raft.AppendEntriesRequest) *[]byte { return &r.Leader } //nolint:staticcheck // deprecated, and still sent

// sentField saves the Leader field of a request.
type sentField struct {
	raft.Transport
	field *[]byte
}

func (s sentField) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, r *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) error {
	*s.field = *leaderField(r)
	return nil
}

func TestGoldenBytesAreWritten(t *testing.T) {
	mended(t, func(l *lab) {
		yes := func() bool { return true }
		r := New(Config{
			ClusterID: "c1", Raft: &raft.Config{LocalID: "a", LeaderLeaseTimeout: 250 * time.Millisecond}, Transport: l.wire("a"),
			LinksPassed: yes, CannotForward: yes, LedUntil: func(uint64, raft.ServerID) time.Time { return time.Now() },
		})
		r.Raft, r.run, r.began = new(raft.Raft), r.cluster.inRun(2), time.Now()
		r.disk.last, r.disk.recent = 5, [9]time.Duration{4, 4, 4, 4, 4}
		time.Sleep(time.Second)
		report := r.newReport(leaseWithheld)
		r.NoteReport("b", time.Now(), raft.RPCHeader{Addr: report})

		told, stamped := &raft.AppendEntriesRequest{PrevLogEntry: 5, LeaderCommitIndex: 900}, &raft.AppendEntriesRequest{PrevLogEntry: 5}
		attachCommit(told)
		r.Stamp("b", stamped)
		heartbeat, links := new(raft.AppendEntriesRequest), new(raft.AppendEntriesRequest)
		*leaderField(heartbeat) = []byte("a:1")
		offer := PermitEarlyElection(heartbeat, 500*time.Millisecond, time.Millisecond)
		r.Transport = sentField{field: leaderField(links)}
		r.AskForLinkTest(raft.Server{}, 1)

		for name, tt := range map[string]struct {
			got  []byte
			want string
		}{
			"commit":           {*leaderField(told), goldenCommit},
			"stamp":            {*leaderField(r.TagHeartbeat("b", stamped)), goldenStamp},
			"offer":            {*leaderField(offer), goldenOffer},
			"link test":        {*leaderField(links), goldenLinks},
			"tagged heartbeat": {*leaderField(r.TagHeartbeat("b", heartbeat)), goldenAddress + goldenTag},
			"tagged offer":     {*leaderField(r.TagHeartbeat("b", offer)), goldenOffer + goldenTag},
			"tagged link test": {*leaderField(r.TagHeartbeat("b", links)), goldenLinks + goldenTag},
			"tagged vote":      {r.tagVote(&raft.RequestVoteRequest{Candidate: []byte("a:1")}).Candidate, goldenAddress + goldenTag}, //nolint:staticcheck // deprecated, and still sent
			"tagged snapshot":  {r.tagSnapshot(&raft.InstallSnapshotRequest{Leader: []byte("a:1")}).Leader, goldenAddress + goldenTag},
			"report":           {report, goldenReport + goldenFlags + goldenLease},
			"links passed":     {[]byte{linksPassed}, "01"},
			"lease withheld":   {[]byte{leaseWithheld}, "02"},
			"precedes":         {[]byte(precedenceMark), "00 7072656365646573"},
			"follows":          {[]byte(followerMark), "00 666f6c6c6f7773"},
		} {
			if want := unhex(l.T, tt.want); string(tt.got) != string(want) {
				l.Errorf("%s: got %x, want %x", name, tt.got, want)
			}
		}
	})
}

func TestGoldenRequestsAreRead(t *testing.T) {
	const tag, own = 0xd0f631ca, 7 // the latter is the request's commit index
	type meaning struct {
		commit uint64
		sent   reading
		links  bool
		tag    clusterTag
	}
	for field, want := range map[string]meaning{
		goldenAddress:             {commit: own},
		goldenAddress + goldenTag: {commit: own, tag: tag},
		goldenCommit:              {commit: 900},
		goldenStamp:               {sent: reading{tag<<32 | 2, time.Second}, tag: tag},
		goldenOffer:               {commit: own},
		goldenOffer + goldenTag:   {commit: own, tag: tag},
		goldenLinks:               {commit: own, links: true},
		goldenLinks + goldenTag:   {commit: own, links: true, tag: tag},
		// Addresses can have the lengths of a commit and of a stamp.
		strings.Repeat("61", 9):              {commit: own},
		strings.Repeat("61", 13) + goldenTag: {commit: own, tag: tag},
		"":                                   {commit: own},
	} {
		request := &raft.AppendEntriesRequest{LeaderCommitIndex: own}
		*leaderField(request) = unhex(t, field)
		sent, _ := attachedTime(request)
		if got := (meaning{attachedCommit(request), sent, AsksForLinkTest(request), new(Raft).tagIn(request)}); got != want {
			t.Errorf("%s: got %+v, want %+v", field, got, want)
		}
	}
}

func TestGoldenOfferIsRead(t *testing.T) {
	mended(t, func(l *lab) {
		for field, want := range map[string]time.Duration{
			goldenOffer: 550 * time.Millisecond, goldenOffer + goldenTag: 550 * time.Millisecond, strings.Repeat("61", 17): time.Hour,
		} {
			r, _ := newLab(l.T, false).leaseGranter()
			heartbeat := &raft.AppendEntriesRequest{Term: r.CurrentTerm()}
			*leaderField(heartbeat) = unhex(l.T, field)
			if granted, got := r.grantLease(heartbeat), time.Until(r.promises.leaseUntil); !granted || got != want {
				l.Errorf("%s: got a lease of %v, want %v", field, got, want)
			}
		}
	})
}

// Releases have appended to the report, and later ones may.
func TestGoldenReportsAreRead(t *testing.T) {
	mended(t, func(l *lab) {
		now := time.Now()
		first := follower{clock: reading{0xd0f631ca<<32 | 2, time.Second}, arrived: now, disk: Disk{0, 5, 4}, wall: wallClock{946684801000, now, now}}
		second := first
		second.flags = 7
		third := second
		third.lease = 250 * time.Millisecond
		for field, want := range map[string]follower{
			goldenAddress:                                   {older: true},
			strings.Repeat("61", 58):                        {older: true},
			goldenReport[:len(goldenReport)-2]:              {older: true},
			goldenReport:                                    first,
			goldenReport + goldenFlags:                      second,
			goldenReport + goldenFlags + goldenLease:        third,
			goldenReport + goldenFlags + goldenLease + "ff": third,
		} {
			r, header := new(Raft), raft.RPCHeader{Addr: unhex(l.T, field)}
			r.NoteReport("b", now, header)
			if got := r.followers.of("b"); got != want {
				l.Errorf("%s: got %+v, want %+v", field, got, want)
			}
			if got := GrantedLease(header, time.Hour) == 0; got != (want.flags != 0) {
				l.Errorf("%s: the lease is withheld: got %t, want %t", field, got, !got)
			}
		}
	})
}

// A follower learns the leader's real commit index, however the guard caps it.
func TestToldCommit(t *testing.T) {
	entries := []*raft.Log{{Index: 6}, {Index: 7}}
	for _, request := range []raft.AppendEntriesRequest{
		{PrevLogEntry: 5, Entries: entries, LeaderCommitIndex: 4},
		{PrevLogEntry: 5, Entries: entries, LeaderCommitIndex: 7},
		{PrevLogEntry: 5, Entries: entries, LeaderCommitIndex: 900},
		{PrevLogEntry: 5, LeaderCommitIndex: 6},
		{PrevLogEntry: 5, LeaderCommitIndex: 5},
		{Entries: []*raft.Log{{Index: 1}}, LeaderCommitIndex: 2},
	} {
		request.Leader = []byte("10.0.0.1:12000") //nolint:staticcheck // as raft sends it
		want := request.LeaderCommitIndex
		attachCommit(&request)
		request.LeaderCommitIndex = guard.ProvenCommit(&request)
		if got := attachedCommit(&request); got != want {
			t.Errorf("%+v tells that %d is committed, want %d", request, got, want)
		}
	}
}
