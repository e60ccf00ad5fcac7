package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// versioned applies each command in an entry of one version, and follows restores.
type versioned struct {
	*State
	t  *testing.T
	in uint32
}

func (v *versioned) try(c *pb.Command) Result {
	r := v.ApplyEntry(Entry{Index: v.index + 1, Term: 1, Version: v.in, Time: epoch, Commands: []*pb.Command{c}}, nil)[0]
	v.State = cmp.Or(v.Successor(), v.State)
	return r
}

func (v *versioned) must(commands ...*pb.Command) *versioned {
	v.t.Helper()
	for _, c := range commands {
		if err := v.try(c).Err; err != nil {
			v.t.Fatalf("version %d: %v: %v", v.in, c, err)
		}
	}
	return v
}

// restoring returns the two commands that restore the state to which others lead in a new cluster.
func (v *versioned) restoring(others ...*pb.Command) []*pb.Command {
	from := (&versioned{New(), v.t, v.in}).must(others...)
	return restoration(7, snapshotOf(v.t, from.State), 1<<20, false)
}

// secure adds root, and user 2, who has no permissions.
func (v *versioned) secure() *versioned {
	return v.must(command.AddUser(&pb.User{Name: "root", Password: "p", Roles: []string{access.Root}}), command.AddUser(&pb.User{Name: "anna"}), command.Enforce(true))
}

// upgrade continues with the newest version.
func (v *versioned) upgrade() *versioned {
	v.in = newest
	return v.must(command.Noop())
}

// reads reports whether a snapshot of this version can hold the state to which commands lead in the next.
func (v *versioned) reads(commands ...*pb.Command) bool {
	s := (&versioned{New(), v.t, min(v.in+1, newest)}).must(commands...).State
	s.version = v.in
	_, err := Restore(bytes.NewReader(snapshotOf(v.t, s)))
	return err == nil
}

func keepOneRevision() *pb.Command {
	return command.Configure(&pb.Settings{HistoryRevisions: new(uint64(1))})
}

func accepts(c *pb.Command) func(*versioned) bool {
	return func(v *versioned) bool { return v.try(c).Err == nil }
}

// versionChanges has the behavior that each version from 9 on has introduced.
var versionChanges = []struct {
	since uint32
	name  string
	holds func(*versioned) bool
}{
	{version9, "announcements", accepts(command.AnnounceMember(&pb.Announcement{EtcdId: 1}))},
	{version9, "password hashes for etcd", accepts(command.AddUser(&pb.User{Name: "a", Password: "p", EtcdPassword: "e"}))},
	{version9, "quotas", accepts(command.SetQuota([]byte("a"), 1, 1))},
	{version9, "Kubernetes has a reserve", func(v *versioned) bool {
		return v.must(put("compact_rev_key", "1")).Reserve().Percent > 0
	}},
	{version9, "the clock can go back", func(v *versioned) bool {
		v.ApplyEntry(Entry{Index: 1, Version: v.in, Time: epoch.Add(time.Hour)}, nil)
		return v.must(put("a", "1")).Time().Equal(epoch)
	}},
	{version9, "a dry run knows that a key was absent at the expected revision", func(v *versioned) bool {
		v.must(keepOneRevision(), put("a", "1"), command.Write(command.Delete([]byte("a"))))
		return v.must(put("b", "1"), put("b", "2"), put("b", "3")).DryRun(revertOf(Single("a"), 1, 2)).Err == nil
	}},
	{version9, "the backup of another cluster skips revisions", func(v *versioned) bool {
		return v.must(v.restoring(command.InitCluster("other"))...).Revision() > 1000
	}},
	{version9, "a recovery keeps the version", func(v *versioned) bool {
		v.must(put("a", "1")).ForceNewCluster(9, 2, epoch, "new", "node0")
		return v.version == v.in && v.MinVersion() == version1
	}},
	{version9, "a restore counts the responses in a backup of version 1", func(v *versioned) bool {
		old := New()
		applyIn(old, version1, putOnce("a"))
		return v.must(restoration(7, snapshotOf(v.t, old), 1<<20, false)...).dedup.answered > 0
	}},
	{version9, "the last minute of a backup ends at its own revision", func(v *versioned) bool {
		restore := v.restoring(put("a", "1"))
		v.ApplyEntry(Entry{Index: 1, Version: v.in, Time: epoch.Add(time.Hour), Commands: restore}, nil)
		return v.Successor().clock.marks[1].revision == 1
	}},
	{version9, "a revert does not delete a key that had a lease", func(v *versioned) bool {
		v.must(keepOneRevision(), command.GrantLease(time.Minute), command.Write(command.PutLeased([]byte("a"), nil, 1)), command.RevokeLease(1, 0))
		return v.must(put("a", "1"), put("a", "2"), put("a", "3")).try(revertOf(Range{}, 1, 0)).Deleted == 0
	}},
	{version9, "a key is known to have had no lease", func(v *versioned) bool {
		return len(v.must(put("a", "1")).knownLeaseEnds()) == 0
	}},
	{version9, "the upgrade records that earlier keys may have had a lease", func(v *versioned) bool {
		applyIn(v.State, version7, put("a", "1"))
		return len(v.must(command.Noop()).journal.leaseEnds) > 0
	}},
	{version9, "an upgrade keeps the clock's eras", func(v *versioned) bool {
		v.ApplyEntry(Entry{Index: 1, Version: v.in, Time: epoch.Add(time.Hour), Commands: []*pb.Command{put("a", "1")}}, nil)
		eras := v.must(put("a", "2")).upgrade().clock.eras
		return len(eras) == 2 && eras[1].revision == 1
	}},
	{version9, "a snapshot has a large value once", func(v *versioned) bool {
		value := bytes.Repeat([]byte("large"), minSharedBytes)
		return bytes.Count(uncompressed(v.t, v.must(put("a", string(value))).State), value) == 1
	}},
	{version9, "a snapshot's journal can refer to a key", func(v *versioned) bool {
		_, valid := (&restorer{State: v.must(put("a", "1")).State}).journalVersion([]byte("a"), nil, 1)
		return valid
	}},
	{version9, "a snapshot can have eras", func(v *versioned) bool {
		rs := restorer{State: New()}
		rs.version = v.in
		return rs.gaps(&snapshotpb.Journal{Eras: []*snapshotpb.Era{{}}}) == nil
	}},

	{version10, "reports about archives", accepts(command.ReportArchive(&pb.Archive{Name: "a"}))},
	{version10, "a lease without an owner needs permission for its keys", func(v *versioned) bool {
		v.must(command.GrantLeaseWithID(100, time.Minute), command.Write(command.PutLeased([]byte("a"), nil, 100)))
		return v.secure().try(command.As(command.KeepLease(100), 2)).Err != nil
	}},
	{version10, "a token records its password", func(v *versioned) bool {
		root, _ := v.secure().Access().User("root")
		by := client{root.ID(), root.PasswordCredential()}
		token, _ := v.must(by.sends(command.AddToken(&pb.Token{User: 2, Kind: pb.Token_KIND_PROGRAM, Name: "t", SecretHash: []byte{1}}))).Access().Token(3)
		return token.GetPasswordUser() == root.ID()
	}},
	{version10, "compactions are recorded", func(v *versioned) bool {
		return v.must(put("a", "1"), put("a", "2"), command.Compact(2)).history.compacted == 2
	}},
	{version10, "an abort leaves other uploads alone", func(v *versioned) bool {
		return v.must(command.StageBackup(1, 0, []byte("part")), command.StageBackup(2, 0, nil)).Upload().ID == 1
	}},
	{version10, "an exact upload can exceed the quota", func(v *versioned) bool {
		c := command.StageBackup(1, 0, []byte("part"))
		c.GetStageBackup().Exact = true
		return !errors.Is(v.must(command.Configure(&pb.Settings{QuotaBytes: new(uint64(1))})).try(c).Err, ErrFull)
	}},
	{version10, "an exact restore drops quotas", func(v *versioned) bool {
		restore := v.restoring(put("a", "1"))
		restore[1].GetRestoreBackup().Exact = true
		quotas, _ := v.must(command.SetQuota([]byte("a"), 1, 1)).must(restore...).Quotas()
		return len(quotas) == 0
	}},
	{version10, "a repeated restore returns its revision", func(v *versioned) bool {
		restore := v.restoring(put("a", "1"))
		revision := v.must(restore...).Revision()
		return v.must(put("a", "2")).try(restore[1]).Revision == revision
	}},
	{version10, "a restore drops the upload in its backup", func(v *versioned) bool {
		return v.must(v.restoring(command.StageBackup(1, 0, []byte("part")))...).Upload().Size == 0
	}},
	{version10, "a restore keeps the recent history", func(v *versioned) bool {
		return v.must(v.restoring(put("a", "1"), put("a", "2"))...).history.oldest < 2
	}},
	{version10, "a restore records the past that it discards", func(v *versioned) bool {
		v.must(command.InitCluster("own"), put("a", "1")).must(v.restoring(command.InitCluster("other"), put("a", "2"))...)
		return len(v.clock.restores[0].discarded) > 0
	}},
	{version10, "a prefix that a restore has overfilled has an allowance", func(v *versioned) bool {
		return v.must(command.SetQuota([]byte("a"), 100, 0)).must(v.restoring(sized("a", 5000))...).try(sized("a", 5001)).Err == nil
	}},
	{version10, "an allowance shrinks with its prefix", func(v *versioned) bool {
		quotas, _ := v.must(sized("a", 5000), command.SetQuota([]byte("a"), 100, 0), sized("a", 1000)).Quotas()
		return quotas[0].initial < 5000
	}},
	{version10, "an allowance is a fraction of its quota", func(v *versioned) bool {
		v.must(sized("a", 1), command.SetQuota([]byte("a"), 1, 0))
		return v.try(sized("a", tinyGrowth)).Err != nil
	}},
	{version10, "a recovery records the old cluster", func(v *versioned) bool {
		v.must(command.InitCluster("old")).ForceNewCluster(9, 2, epoch, "new", "node0")
		return v.cluster.descendsFrom("old", 1)
	}},
	{version10, "an upgrade assumes no compaction", func(v *versioned) bool {
		return v.must(keepOneRevision(), put("a", "1"), put("a", "2"), put("a", "3")).upgrade().history.compacted == 0
	}},
	{version10, "an upgrade gives no new allowance", func(v *versioned) bool {
		quotas, _ := v.must(sized("a", 5000), command.SetQuota([]byte("a"), 100, 0)).Quotas()
		after, _ := v.must(sized("a", 5001)).upgrade().Quotas()
		return after[0] == quotas[0]
	}},
	{version10, "a snapshot can have a compaction", func(v *versioned) bool {
		return v.reads(put("a", "1"), command.Compact(1))
	}},
	{version10, "a snapshot's changes can end before a restore", func(v *versioned) bool {
		return v.reads(v.restoring(put("a", "1"))...)
	}},
	{version10, "a snapshot's changes can span a restore", func(v *versioned) bool {
		return v.reads(append(v.restoring(put("a", "1")), put("a", "2"))...)
	}},
	{version10, "a snapshot can have a discarded past", func(v *versioned) bool {
		rs := restorer{State: New(), notes: map[note]*note{}}
		rs.version = v.in
		return rs.gaps(&snapshotpb.Journal{Restores: []*snapshotpb.Restore{{Discarded: []*snapshotpb.Period{{}}}}}) == nil
	}},
	{version11, "an archive's report has an earlier cluster", func(v *versioned) bool {
		v.try(command.ReportArchive(&pb.Archive{Name: "a", Earlier: &pb.EarlierCluster{ClusterId: "old"}}))
		return len(v.cluster.archives) == 1 && v.cluster.archives[0].GetEarlier() != nil
	}},
	{version11, "a restore inherits the archives of another cluster", func(v *versioned) bool {
		return v.in >= version10 && v.must(v.restoring(command.InitCluster("other"), command.ReportArchive(&pb.Archive{Name: "a"}))...).Archives() != nil
	}},
	{version11, "leases can be aged", accepts(command.AgeLeases(1, time.Second))},
	{version11, "a new leader inherits leases", func(v *versioned) bool {
		v.must(grantSeven()).Apply(9, 2, nil)
		_, inherited := v.LeaseInherited(7)
		return inherited
	}},
	{version11, "an expiry spares a lease that was granted again", func(v *versioned) bool {
		return v.must(grantSeven(), command.RevokeLease(7, 0), grantSeven()).sparesSeven()
	}},
	{version11, "an expiry spares a lease that was granted again after a restore", func(v *versioned) bool {
		return v.must(grantSeven()).must(v.restoring(put("a", "1"))...).must(grantSeven()).sparesSeven()
	}},
	{version11, "an expiry spares a lease that a restore brought back", func(v *versioned) bool {
		return v.must(grantSeven(), command.RevokeLease(7, 0)).must(v.restoring(grantSeven())...).sparesSeven()
	}},
	{version12, "one revision can be reverted", func(v *versioned) bool {
		return v.must(put("a", "1")).try(command.Revert(&pb.Revert{Change: true})).Deleted == 1
	}},
	{version12, "a transaction can be in bulk", accepts(bulkTxn(nil, command.Do(command.Delete([]byte("a")))))},
	{version13, "compared values are limited", func(v *versioned) bool {
		compare := command.ForAll(command.CompareValue(nil, command.Less, bytes.Repeat([]byte{1}, 1<<20)), nil)
		return v.must(sized("a", 1<<20), sized("b", 1<<20)).try(command.Txn(slices.Repeat([]*pb.Compare{compare}, 65), nil, nil)).Err != nil
	}},
	{version13, "scans of past ranges are limited", func(v *versioned) bool {
		v.must(command.Configure(&pb.Settings{MaxOperations: new(uint64(10_000))}))
		v.must(command.Write(slices.Repeat([]*pb.Mutation{command.Put([]byte("a"), nil)}, 1000)...))
		return v.try(pastScans(4001, "b", "c")).Err != nil
	}},
	{version13, "a restore omits a lock that has ended", func(v *versioned) bool {
		return v.must(v.restoring(grantSeven(), putLeased("_locks/a/7", 7))...).Keys() == 0
	}},
	{version13, "a compaction drops what Kubernetes has encrypted", func(v *versioned) bool {
		return !v.must(put(secretKey, "hunter2"), put(secretKey, cipherText)).compactAsEtcd().holds("hunter2")
	}},
	{version13, "etcd's clients can compact to the revision after the last compaction", func(v *versioned) bool {
		return v.must(put("a", ""), put("a", ""), command.Compact(1)).try(command.CompactAsEtcd(1)).Err == nil
	}},
}

func grantSeven() *pb.Command { return command.GrantLeaseWithID(7, time.Minute) }

// sparesSeven reports whether lease 7 survives the expiry of the first lease with that id.
func (v *versioned) sparesSeven() bool {
	return errors.Is(v.try(command.RevokeLease(7, 1)).Err, ErrRenewed)
}

// Members of two releases diverge if a change takes effect before its version, or after it.
func TestChangesBeginWithTheirVersion(t *testing.T) {
	for _, change := range versionChanges {
		t.Run(change.name, func(t *testing.T) {
			for version := change.since - 1; version <= newest; version++ {
				v := &versioned{New(), t, version}
				if got, want := change.holds(v), version >= change.since; got != want {
					t.Errorf("version %d: got %t, want %t", version, got, want)
				}
				if got, want := restored(t, v.State).Summary(), v.Summary(); got != want {
					t.Errorf("version %d: a snapshot has %+v, want %+v", version, got, want)
				}
			}
		})
	}
}
