package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// Usage is a number of keys, and their size as it counts toward the quota.
type Usage struct{ Keys, Bytes int64 }

func (u Usage) plus(v Usage) Usage  { return Usage{u.Keys + v.Keys, u.Bytes + v.Bytes} }
func (u Usage) minus(v Usage) Usage { return Usage{u.Keys - v.Keys, u.Bytes - v.Bytes} }

func usageOfRecords(keys int, bytes uint64) Usage {
	return Usage{int64(keys), int64(keys)*keyBytes + int64(bytes)}
}

// usageOf returns nothing for a tombstone or the empty record.
func usageOf(rec record) Usage {
	if rec.empty() || !rec.live() {
		return Usage{}
	}
	return usageOfRecords(1, uint64(rec.size()))
}

// LeaseUsage is the number of leases, and what they count toward the quota without their keys.
type LeaseUsage struct{ Count, Bytes int64 }

// PrefixUsage is the usage of a prefix or of one key, and how it changes.
type PrefixUsage struct {
	Prefix string
	IsKey  bool // it covers only the key Prefix
	Usage
	// Writes counts puts and deletions, and Growth bytes, per second. A range deletion of many keys
	// counts as one write.
	Writes, Growth float64
}

// Range returns the keys that u covers.
func (u *PrefixUsage) Range() Range {
	if u.IsKey {
		return Single(u.Prefix)
	}
	return Prefix(u.Prefix)
}

// UsageQuery asks who uses the keys under a prefix.
type UsageQuery struct {
	Prefix string
	// Now is the end of the time that the rates cover.
	Now time.Time
}

// UsageReport divides a prefix as du divides a directory.
type UsageReport struct {
	Total PrefixUsage
	// Leases covers all leases, whatever the prefix. Total does not include them.
	Leases LeaseUsage
	// Parts are the prefixes and keys one level deeper, largest first. A group (see [GroupOf]) counts as
	// one level. Parts without keys are listed if they were recently written.
	Parts []PrefixUsage
	// Partial means that there are too many parts to list. The largest and the busiest are then found
	// by sampling; their sizes are still exact.
	Partial bool
	// Window is the time that the rates cover: a minute, unless the history is shorter. It is 0 if
	// they are unknown. Estimated means that they come from a sample of the writes.
	Window    time.Duration
	Estimated bool
}

const (
	rateWindow = time.Minute
	// rateSamples is how many changes a report examines.
	rateSamples = 8 << 10
	// A report measures up to maxParts parts of each kind: the first, the largest and the busiest. It
	// measures fewer if that would search more than maxSearches trees.
	maxParts    = 512
	minParts    = 16
	maxSearches = 4096
	// rateBulks is how many range deletions count toward the growth of the parts.
	rateBulks = 8
)

// partOf returns the part of a prefix that one of its keys belongs to.
func partOf(prefix, key string) PrefixUsage {
	end := len(GroupOf(key))
	if end <= len(prefix) {
		end = segmentEnd(key, max(1, len(prefix)))
		// A key of Kubernetes without a resource must not stand for all the others.
		if GroupOf(key[:end]+"a/") != GroupOf(key[:end]) {
			end = 0
		}
	}
	if end == 0 {
		return PrefixUsage{Prefix: key, IsKey: true}
	}
	return PrefixUsage{Prefix: key[:end]}
}

// Usage reports who uses a prefix. Its cost does not depend on the number of keys. Writes proceed
// meanwhile, so the parts may not add up to the total exactly.
func (s *State) Usage(q UsageQuery) UsageReport {
	r := UsageReport{Total: PrefixUsage{Prefix: q.Prefix}}
	recent := s.recentChanges(q)
	rates := recent.rates(&r)
	s.mu.RLock()
	limit := min(maxParts, max(minParts, maxSearches/len(s.space.live)))
	r.Leases = s.leases.usage()
	s.mu.RUnlock()

	parts := make(map[PrefixUsage]bool)
	if r.Partial = s.firstParts(q.Prefix, limit, parts); r.Partial {
		s.sampleParts(q.Prefix, limit, parts)
	}
	busiest := slices.SortedFunc(maps.Values(rates), func(a, b PrefixUsage) int { return cmp.Compare(b.Writes, a.Writes) })
	for _, p := range busiest[:min(limit, len(busiest))] {
		parts[PrefixUsage{Prefix: p.Prefix, IsKey: p.IsKey}] = true
	}
	r.Partial = r.Partial || len(busiest) > limit

	s.measurePart(&r.Total, &recent)
	for p := range parts {
		p.Writes, p.Growth = rates[p].Writes, rates[p].Growth
		s.measurePart(&p, &recent)
		r.Parts = append(r.Parts, p)
	}
	slices.SortFunc(r.Parts, func(a, b PrefixUsage) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Prefix, b.Prefix))
	})
	return r
}

// measurePart fills in the size of p, and adds what recent range deletions did to it.
func (s *State) measurePart(p *PrefixUsage, recent *recentChanges) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p.Prefix, p.Usage = strings.Clone(p.Prefix), s.space.live.usage(p.Range())
	bulks := s.history.bulksAfter(recent.after)
	for _, b := range bulks[max(0, len(bulks)-rateBulks):] {
		if deleted := b.trees.usage(p.Range()); deleted.Keys > 0 && recent.window > 0 {
			p.Writes += 1 / recent.window.Seconds()
			p.Growth -= float64(deleted.Bytes) / recent.window.Seconds()
		}
	}
}

// firstParts adds up to limit parts of a prefix in key order, and reports whether there are more.
func (s *State) firstParts(prefix string, limit int, parts map[PrefixUsage]bool) (more bool) {
	for rest := Prefix(prefix); ; {
		s.mu.RLock()
		_, key := s.space.live.takeIn(rest, 0)
		s.mu.RUnlock()
		if key == "" {
			return false
		}
		if len(parts) == limit {
			return true
		}
		p := partOf(prefix, key)
		parts[p] = true
		if rest.From = p.Range().To; rest.From == "" {
			return false
		}
	}
}

// sampleParts adds the parts at evenly spaced offsets into the bytes of a prefix. That finds every part
// with more than 1/samples of them, unless it is spread over the trees of large leases.
func (s *State) sampleParts(prefix string, samples int, parts map[PrefixUsage]bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	keys := Prefix(prefix)
	stride := s.space.live.usage(keys).Bytes/int64(samples) + 1
	offset := stride / 2
	for _, t := range s.space.live {
		first, bytes := t.usageBelow(prefix).Bytes, t.usage(keys).Bytes
		for ; offset < bytes; offset += stride {
			parts[partOf(prefix, t.entries.key(t.atByte(first+offset)))] = true
		}
		offset -= bytes
	}
}

// recentChanges is the end of the history, for reading without the lock.
type recentChanges struct {
	history
	own    []*change // replaces history if the prefix has few of the changes
	after  uint64    // the revision before them
	window time.Duration
}

func (s *State) recentChanges(q UsageQuery) (r recentChanges) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	c := &s.clock
	if len(c.marks) == 0 {
		return r
	}
	end := c.now + max(0, q.Now.Sub(c.timeOf(c.now)).Milliseconds()) // this node's clock may be behind
	start := max(end-rateWindow.Milliseconds(), c.marks[0].time)
	if oldest, exact := c.stampOf(s.history.earliest()); exact {
		start = max(start, oldest.time)
	}
	r.after, r.window = s.revision, max(time.Second, time.Duration(end-start)*time.Millisecond)
	if i := c.stamps.search(func(st *stamp) bool { return st.time >= start }); i < c.stamps.len {
		r.after = max(s.history.earliest(), c.stamps.at(i).revision-1)
	}
	from := s.history.after(r.after)
	numbers, found := s.changesIn(Prefix(q.Prefix), from)
	if !found {
		r.history = s.history.from(from)
	}
	for _, n := range numbers {
		r.own = append(r.own, s.history.change(n))
	}
	return r
}

// rates fills in the rates of the report's total, and returns those of its parts.
func (c *recentChanges) rates(r *UsageReport) map[PrefixUsage]PrefixUsage {
	rates, stride := make(map[PrefixUsage]PrefixUsage), (c.next-c.floor)/rateSamples+1
	r.Window, r.Estimated = c.window, stride > 1
	add := func(change *change, count uint64) {
		if change.rec.empty() || !strings.HasPrefix(change.rec.key(), r.Total.Prefix) {
			return
		}
		part, weight := partOf(r.Total.Prefix, change.rec.key()), float64(count)/c.window.Seconds()
		grown, rate := weight*float64(usageOf(change.rec).Bytes-usageOf(change.old).Bytes), rates[part]
		rate.Prefix, rate.IsKey = part.Prefix, part.IsKey
		rate.Writes, rate.Growth = rate.Writes+weight, rate.Growth+grown
		r.Total.Writes, r.Total.Growth = r.Total.Writes+weight, r.Total.Growth+grown
		rates[part] = rate
	}
	for _, change := range c.own {
		add(change, 1)
	}
	for from := c.floor; from < c.next; from += stride {
		// A fixed position in each stride could always hit the same of several alternating writers.
		count := min(stride, c.next-from)
		add(c.change(from+mix(from, stride)%count), count)
	}
	return rates
}
