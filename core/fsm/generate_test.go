package fsm

import (
	"time"

	"pgregory.net/rapid"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

const maxIncarnation = 5

// alphabet has few keys, so that they collide often; some are prefixes of others.
var alphabet = []string{"a", "aa", "aab", "b", "b\x00", "\x00", "\xff", "\xff\xff", "user/1", "user/10", "user/2"}

var keys = rapid.Map(rapid.SampledFrom(alphabet), func(s string) []byte { return []byte(s) })

// The test begins with two leases and two sessions, whose ids alternate.
var (
	ids      = rapid.Uint64Range(1, 6)
	leaseIDs = rapid.SampledFrom([]uint64{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 3, 3, 5, 2})
)

var mutations = rapid.Custom(func(t *rapid.T) *pb.Mutation {
	switch rapid.IntRange(0, 20).Draw(t, "mutation") {
	case 0:
		return command.Put(nil, []byte("no key"))
	case 1:
		return &pb.Mutation{Key: []byte("no action")}
	case 2, 3, 4, 5, 6:
		return command.Delete(keys.Draw(t, "key"))
	case 7:
		r := ranges.Draw(t, "range")
		return command.DeleteRange([]byte(r.From), []byte(r.To))
	}
	return command.PutLeased(keys.Draw(t, "key"), rapid.SliceOfN(rapid.Byte(), 0, 4).Draw(t, "value"), leaseIDs.Draw(t, "lease"))
})

// ranges begin and end at or between keys. Some are empty, and some cover all keys.
var ranges = rapid.Custom(func(t *rapid.T) Range {
	bounds := rapid.SampledFrom(append([]string{"", "", "a\x00", "user"}, alphabet...))
	if rapid.Bool().Draw(t, "is a prefix") {
		return Prefix(bounds.Draw(t, "prefix"))
	}
	return Range{bounds.Draw(t, "from"), bounds.Draw(t, "to")}
})

var compares = rapid.Custom(func(t *rapid.T) *pb.Compare {
	key, relation := keys.Draw(t, "key"), pb.Compare_Relation(rapid.IntRange(1, 4).Draw(t, "relation"))
	n := rapid.Uint64Range(0, 9)
	switch rapid.IntRange(0, 20).Draw(t, "target") {
	case 0:
		return &pb.Compare{Key: key, Relation: relation}
	case 1, 2, 3, 4:
		return command.CompareVersion(key, relation, n.Draw(t, "version"))
	case 5, 6, 7:
		return command.CompareCreateRevision(key, relation, n.Draw(t, "create"))
	case 8, 9, 10:
		return command.CompareModRevision(key, relation, n.Draw(t, "mod"))
	case 11, 12, 13, 14, 15, 16:
		return command.CompareExists(key, relation, rapid.Bool().Draw(t, "exists"))
	}
	return command.CompareValue(key, relation, rapid.SliceOfN(rapid.Byte(), 0, 1).Draw(t, "value"))
})

// wideCompares are about one key or about a range.
var wideCompares = rapid.Custom(func(t *rapid.T) *pb.Compare {
	c := compares.Draw(t, "compare")
	if rapid.IntRange(0, 9).Draw(t, "is about a lease") == 0 {
		c = command.CompareLease(c.GetKey(), c.GetRelation(), leaseIDs.Draw(t, "lease"))
	}
	if rapid.IntRange(0, 3).Draw(t, "is about a range") == 0 {
		r := ranges.Draw(t, "range")
		c.Key = []byte(r.From)
		return command.ForAll(c, []byte(r.To))
	}
	return c
})

var operations = rapid.Custom(func(t *rapid.T) *pb.Operation {
	switch rapid.IntRange(0, 9).Draw(t, "operation") {
	case 0, 1, 2:
		return command.Get(keys.Draw(t, "key"))
	case 3:
		return command.Scan(scans.Draw(t, "scan"))
	case 4:
		m := mutations.Draw(t, "mutation")
		m.Previous, m.KeepValue, m.KeepLease = m.GetDeleteRange() == nil, rapid.Bool().Draw(t, "keeps value"), rapid.Bool().Draw(t, "keeps lease")
		return command.Do(m)
	}
	return command.Do(mutations.Draw(t, "mutation"))
})

// scans read few values, so that the answer is remembered with them.
var scans = rapid.Custom(func(t *rapid.T) *pb.Scan {
	r := ranges.Draw(t, "range")
	q := &pb.Scan{From: []byte(r.From), To: []byte(r.To), Limit: rapid.Uint64Range(1, 2).Draw(t, "limit")}
	switch rapid.IntRange(0, 3).Draw(t, "reads") {
	case 0:
		q.KeysOnly, q.Limit = true, 0
	case 1:
		q.CountOnly = true
	}
	if rapid.IntRange(0, 3).Draw(t, "is about the past") == 0 {
		q.Revision = rapid.Uint64Range(0, 20).Draw(t, "revision")
	}
	return q
})

// transactions are sometimes nested.
func transactions(t *rapid.T, depth int) *pb.Txn {
	branch := func(name string) []*pb.Operation {
		all := rapid.SliceOfN(operations, 0, 3).Draw(t, name)
		if depth < 3 && rapid.IntRange(0, 5).Draw(t, "has another within") == 0 {
			all = append(all, command.Nested(transactions(t, depth+1)))
		}
		return all
	}
	return &pb.Txn{Compare: rapid.SliceOfN(wideCompares, 0, 2).Draw(t, "compare"), Success: branch("success"), Failure: branch("failure")}
}

var memberIDs = rapid.SampledFrom([]string{"", "node0", "node1", "node2"})

// settingChanges are small, so that the limits are reached.
var settingChanges = rapid.Custom(func(t *rapid.T) *pb.Settings {
	draw := func(name string, least, most uint64) *uint64 {
		return new(rapid.Uint64Range(least, most).Draw(t, name))
	}
	switch rapid.IntRange(0, 5).Draw(t, "setting") {
	case 0:
		return &pb.Settings{HistoryRevisions: draw("revisions", 0, 20)}
	case 1:
		return &pb.Settings{HistoryBytes: draw("bytes", 0, 2000)}
	case 2:
		return &pb.Settings{QuotaBytes: draw("quota", 0, 800)}
	case 3:
		return &pb.Settings{IdempotencyRequests: draw("requests", 0, 3)}
	case 4:
		return &pb.Settings{IdempotencyBytes: draw("request bytes", 0, 800)}
	}
	return &pb.Settings{MaxSessions: draw("sessions", 1, 3)}
})

// commands sometimes have an identity.
var commands = rapid.Custom(func(t *rapid.T) *pb.Command {
	c := bareCommands.Draw(t, "bare")
	fingerprint := rapid.SampledFrom([]uint64{0, 0, 0, 1}).Draw(t, "fingerprint")
	switch rapid.IntRange(0, 7).Draw(t, "identity") {
	case 0, 1:
		c = command.WithKey(c, rapid.SampledFrom([][]byte{[]byte("a"), []byte("b"), []byte("c")}).Draw(t, "key"), fingerprint)
		c.EarliestAnswer = rapid.Uint64Range(0, 12).Draw(t, "earliest answer")
		return c
	case 2, 3:
		request := rapid.Uint64Range(0, 9).Draw(t, "request")
		c.Fingerprint = fingerprint
		return command.InSession(c, ids.Draw(t, "session"), request, rapid.Uint64Range(0, request).Draw(t, "acknowledged"))
	}
	return c
})

var bareCommands = rapid.Custom(func(t *rapid.T) *pb.Command {
	incarnations := rapid.Uint64Range(0, maxIncarnation)
	switch rapid.IntRange(0, 29).Draw(t, "command") {
	case 0:
		return command.Noop()
	case 1:
		return &pb.Command{}
	case 2:
		return command.InitCluster(rapid.SampledFrom([]string{"", "one", "one", "two"}).Draw(t, "cluster"))
	case 3, 4:
		return command.SetMember(&pb.Member{
			Id: memberIDs.Draw(t, "member"), Incarnation: incarnations.Draw(t, "incarnation"),
			CommandVersion: rapid.Uint32Range(0, 4).Draw(t, "version"), Joining: rapid.Bool().Draw(t, "joining"),
			RaftAddr: rapid.StringN(0, 3, 9).Draw(t, "address"), HttpAddr: "h", LogStore: "bolt", Transport: "tcp",
		})
	case 5:
		return command.RemoveMember(memberIDs.Draw(t, "member"), incarnations.Draw(t, "incarnation"), rapid.Bool().Draw(t, "tombstone"))
	case 6:
		return command.SetMinVersion(rapid.Uint32Range(0, 4).Draw(t, "version"))
	case 7, 8:
		return command.Configure(settingChanges.Draw(t, "settings"))
	case 13, 14:
		return command.GrantLease(time.Duration(rapid.IntRange(0, 5).Draw(t, "ttl")) * time.Second)
	case 15:
		return command.KeepLease(ids.Draw(t, "lease"))
	case 16, 17:
		return command.RevokeLease(ids.Draw(t, "lease"), rapid.Uint64Range(0, 2).Draw(t, "generation"))
	case 18, 19:
		return command.OpenSession()
	case 20:
		return command.CloseSession(ids.Draw(t, "session"))
	case 9, 10, 11, 12:
		txn := transactions(t, 1)
		return command.Txn(txn.GetCompare(), txn.GetSuccess(), txn.GetFailure())
	case 21:
		return command.GrantLeaseWithID(ids.Draw(t, "lease"), time.Second)
	case 22:
		if rapid.IntRange(0, 2).Draw(t, "has nothing to forget") == 0 {
			return command.CompactLossless(rapid.Uint32Range(0, 3).Draw(t, "number"))
		}
		return command.Compact(rapid.Uint64Range(0, 20).Draw(t, "compacted"))
	case 23:
		return rapid.SampledFrom([]*pb.Command{
			command.RenewHistoryHold(), command.ReleaseHistoryHold(rapid.Uint64Range(0, 5).Draw(t, "renewed")),
			command.CapHistoryHold(0), command.CapHistoryHold(1), command.CapHistoryHold(100 << 20),
		}).Draw(t, "hold")
	}
	return command.Write(rapid.SliceOfN(mutations, 0, 5).Draw(t, "mutations")...)
})
