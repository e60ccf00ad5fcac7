package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// maxArchives bounds the archives that a cluster monitors.
const maxArchives = 8

// Archives returns copies of what has been reported about each archive, ordered by name. Like the
// members, the reports belong to the running cluster, so a restore keeps them. An archive without
// a start time is known only from the restored backup of another cluster. Its ToMs is the time of
// the last restore, after which it has nothing of this cluster.
//
// A copy has its earlier cluster only if this state lacks some of that cluster's entries.
func (s *State) Archives() (all []*pb.Archive) {
	for _, a := range s.currentCluster().archives {
		a = proto.CloneOf(a)
		s.completeArchive(a)
		all = append(all, a)
	}
	return all
}

// completeArchive adds what readers need to the copy of a record.
func (s *State) completeArchive(a *pb.Archive) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	c := &s.clock
	if a.GetStartedMs() == 0 && len(c.restores) > 0 {
		a.ToMs = c.wall(c.restores[len(c.restores)-1].time)
	}
	if a.Earlier == nil {
		return
	}
	kept, lacks := s.lacksEarlier(a)
	// An archiver that names a timeline has compared it, so only a restore since then can have changed that.
	if id, _, compared := strings.Cut(a.Earlier.GetClusterId(), "/"); compared {
		lacks = !c.continues(s.cluster, id, mark{a.Earlier.GetRevision(), a.Earlier.GetTimeMs()})
		if id == s.cluster.id {
			kept = 0
		}
	}
	if a.Earlier.KeptRevision = kept; !lacks {
		a.Earlier = nil
	}
}

// lacksEarlier reports whether a recovery or a restore within the archive's retention has skipped the end
// of its earlier cluster, and the revision from which it continued. Times count too, because a revocation
// creates no revision. The caller holds the lock.
func (s *State) lacksEarlier(a *pb.Archive) (kept uint64, lacks bool) {
	c, end := &s.clock, a.GetEarlier()
	gap, _ := c.gapBefore(mark{end.GetRevision(), end.GetTimeMs()})
	if gap == nil {
		return 0, false
	}
	replaced := end.GetTimeMs() <= c.wall(gap.time) || s.cluster.descendsFrom(end.GetClusterId(), 0)
	recent := c.now-gap.time < int64(a.GetKeepSeconds())*1000
	return min(gap.backup.revision, end.GetRevision()), replaced && recent
}

// gapBefore returns the gap that has skipped another cluster's keys or access rules up to a moment, or nil,
// and the last moment of which it has kept both. Their times are Unix milliseconds.
func (c *clock) gapBefore(end mark) (*restoreGap, mark) {
	for i := range c.restores {
		gap := &c.restores[i]
		from := *cmp.Or(gap.access, &mark{gap.backup.revision, c.wall(gap.backup.time)})
		within := from.revision <= end.revision && end.revision < gap.revision
		if within && from.time <= end.time && from != end {
			return gap, from
		}
	}
	return nil, mark{}
}

// olderAccess returns the moment from which this state's access rules continue, if they may lack changes that
// another cluster's backup has. A restore of only its data closes the gap for the keys, but revokes nothing.
func (s *State) olderAccess(backup *State) *mark {
	gap, from := s.clock.gapBefore(mark{backup.revision, backup.clock.wall(backup.clock.now)})
	if gap == nil || s.Access().Hash() == backup.Access().Hash() {
		return nil
	}
	return &from
}

// keepsEarlier reports whether a report must not replace the earlier cluster. After a second recovery, the
// archiver names the cluster in between, which matters only if this state continued from it, but not from its end.
func (s *State) keepsEarlier(known *pb.EarlierCluster, r *pb.Archive) bool {
	next := r.GetEarlier()
	between := next.GetClusterId() != known.GetClusterId() && next.GetRevision() > known.GetRevision()
	if known == nil || !between || !s.cluster.descendsFrom(known.GetClusterId(), 0) {
		return false
	}
	kept, lacks := s.lacksEarlier(r)
	return !lacks || kept <= known.GetRevision()
}

func (c *cluster) findArchive(name string) (at int, found bool) {
	return slices.BinarySearchFunc(c.archives, name, func(a *pb.Archive, name string) int { return strings.Compare(a.GetName(), name) })
}

// withArchivesOf adds the names and settings of another cluster's archives, so that an archiver does not take
// an emptied one for new. They have no start time until it reports, because c may be only a copy for tests.
func (c *cluster) withArchivesOf(other *cluster) *cluster {
	return c.changed(func(n *cluster) {
		for _, a := range other.archives {
			if at, found := n.findArchive(a.GetName()); !found && len(n.archives) < maxArchives {
				inherited := &pb.Archive{Name: a.GetName(), KeepSeconds: a.GetKeepSeconds(), IntervalSeconds: a.GetIntervalSeconds()}
				n.archives = slices.Insert(slices.Clone(n.archives), at, inherited)
			}
		}
	})
}

// reportArchive merges the report of an archiver or of a verification into the archive's record.
func (s *State) reportArchive(r *pb.Archive) error {
	all, verification := slices.Clone(s.cluster.archives), r.GetVerifiedMs() != 0
	at, found := s.cluster.findArchive(r.GetName())
	switch {
	case !s.since(version10):
		return fmt.Errorf("%w: monitoring an archive requires version %d", ErrMinVersion, version10)
	case found:
		all[at] = proto.CloneOf(all[at])
	case verification:
		return fmt.Errorf("%w: %q", ErrNoArchive, r.GetName())
	case len(all) >= maxArchives:
		return fmt.Errorf("%w: the limit is %d", ErrTooManyArchives, maxArchives)
	default:
		all = slices.Insert(all, at, &pb.Archive{Name: r.GetName()})
	}
	// A time in the future would hide a dead archiver until then.
	update := func(known *int64, reported int64) { *known = min(cmp.Or(reported, *known), s.clock.now) }
	if a := all[at]; verification {
		update(&a.VerifiedMs, r.GetVerifiedMs())
		a.VerifyError = r.GetVerifyError()
	} else {
		a.StartedMs = cmp.Or(a.GetStartedMs(), s.clock.now)
		update(&a.FromMs, r.GetFromMs())
		update(&a.ToMs, r.GetToMs())
		update(&a.LastGapMs, r.GetLastGapMs())
		a.KeepSeconds, a.IntervalSeconds, a.Error = r.GetKeepSeconds(), r.GetIntervalSeconds(), r.GetError()
		if s.since(version11) && !s.keepsEarlier(a.GetEarlier(), r) {
			a.Earlier = proto.CloneOf(r.GetEarlier())
		}
	}
	s.setCluster(s.cluster.changed(func(n *cluster) { n.archives = all }))
	return nil
}

func (s *State) forgetArchive(name string) error {
	at, found := s.cluster.findArchive(name)
	if !found {
		return fmt.Errorf("%w: %q", ErrNoArchive, name)
	}
	s.setCluster(s.cluster.changed(func(n *cluster) { n.archives = slices.Delete(slices.Clone(n.archives), at, at+1) }))
	return nil
}

// appendArchive appends a to the input of the cluster's hash.
func appendArchive(b []byte, a *pb.Archive) []byte {
	b = appendStrings(b, 'R', []string{a.GetName(), a.GetError(), a.GetVerifyError()})
	b = appendFrame(appendFrame(b, 'k', uint64(a.GetKeepSeconds())), 'i', uint64(a.GetIntervalSeconds()))
	for _, ms := range []int64{a.GetStartedMs(), a.GetFromMs(), a.GetToMs(), a.GetLastGapMs(), a.GetVerifiedMs()} {
		b = appendFrame(b, 't', uint64(ms))
	}
	if e := a.GetEarlier(); e != nil {
		b = appendStrings(b, 'E', []string{e.GetClusterId()})
		b = appendFrame(appendFrame(b, 'r', e.GetRevision()), 't', uint64(e.GetTimeMs()))
	}
	return b
}
