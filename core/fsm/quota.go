package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
	"github.com/forkbikash/keyval/core/kubernetes"
)

const (
	// MaxQuotas is how many prefixes can have a quota.
	MaxQuotas = 1000
	// MaxQuotaPrefix is the maximum length of such a prefix, in bytes.
	MaxQuotaPrefix = 256

	smallGrowth = 4 << 10
	tinyGrowth  = 256 // enough to mark an object for deletion
)

// A writeKind says how much of an allowance a write gets beyond a limit. Each kind can use that of the
// later ones and some of its own, so that no other kind can use up the room for cleaning up.
type writeKind int

const (
	markingUpdate writeKind = iota // a tiny one of a Kubernetes object that is being deleted
	tinyUpdate                     // adds at most tinyGrowth to a key
	smallUpdate                    // adds at most smallGrowth
	ordinaryWrite
)

// kindOf returns the kind of a write that changes a key's [record.quotaBytes] and gives it a value.
func kindOf(before, after int64, value Value) writeKind {
	switch added := after - before; {
	case added <= 0:
		return markingUpdate
	case before == 0 || added > smallGrowth:
		return ordinaryWrite
	case added > tinyGrowth:
		return smallUpdate
	case kubernetes.IsTerminating(value.Bytes()):
		return markingUpdate
	}
	return tinyUpdate
}

// Quota limits the keys that begin with a prefix. A limit of 0 is none.
type Quota struct {
	Prefix            string
	MaxBytes, MaxKeys int64

	// initial is the size of the keys when the quota was set, until they are within MaxBytes. It is then 0.
	initial int64
}

// PrefixFullError rejects a write that would exceed the quota of a prefix, or its share of the reserve. It
// does not tell what the prefix uses, since the user may not be allowed to read all of it.
type PrefixFullError struct {
	// Prefix is as in [Share] for the reserve.
	Prefix string
	// One of these is set: the limit that would be exceeded, or the cluster's quota for the reserve.
	MaxBytes, MaxKeys int64
	ClusterQuota      uint64
}

func (e *PrefixFullError) Error() string {
	if e.ClusterQuota == 0 {
		limit := sizeText(e.MaxBytes)
		if e.MaxKeys > 0 {
			limit = fmt.Sprintf("%d keys", e.MaxKeys)
		}
		if e.MaxKeys == 1 {
			limit = "1 key"
		}
		return fmt.Sprintf("this write would take the prefix %q beyond its quota of %s: delete keys there, or raise it with keyval quota set", e.Prefix, limit)
	}
	who, remedy := fmt.Sprintf("the prefix %q has", e.Prefix), "keyval usage shows what grows; delete that"
	switch e.Prefix {
	case "":
		who = "the shared group of new prefixes and keys without a slash has"
	case LeaseGroup:
		who, remedy = "leases have", "keyval lease list shows them; revoke those that have leaked"
	}
	return fmt.Sprintf("the cluster's quota of %s is nearly full, and %s no room for this write in the reserve: %s, or raise quota_bytes",
		sizeText(int64(min(e.ClusterQuota, math.MaxInt64))), who, remedy)
}

func sizeText(bytes int64) string {
	size, unit := float64(bytes), 0
	for ; size >= 1024; unit++ {
		size /= 1024
	}
	return fmt.Sprintf("%.4g%s", size, []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}[unit])
}

// quotas is the replicated part of the limits on prefixes. It is immutable, and nil is the empty one.
type quotas struct {
	limits    []Quota          // ascending by prefix
	baselines map[string]int64 // by group; that of "" is the whole state's. Empty while the reserve is unused

	// Derived from the fields above.
	parents []int // of each limit, the innermost that contains it, or -1
	above   []int // the limits with an initial size
	hash    uint64
}

func newQuotas(limits []Quota, baselines map[string]int64) *quotas {
	if len(limits) == 0 && len(baselines) == 0 {
		return nil
	}
	q := &quotas{limits: limits, baselines: baselines, parents: make([]int, len(limits))}
	for i, l := range limits {
		q.parents[i] = q.innermost(i-1, l.Prefix)
		if l.initial > 0 {
			q.above = append(q.above, i)
		}
		q.hash += mix(mix(xxhash.Sum64String(l.Prefix), uint64(l.initial)), mix(uint64(l.MaxBytes), uint64(l.MaxKeys)))
	}
	for group, bytes := range baselines {
		q.hash += mix(uint64(bytes), xxhash.Sum64String(group))
	}
	return q
}

func (q *quotas) allLimits() []Quota {
	if q == nil {
		return nil
	}
	return q.limits
}

func (q *quotas) allBaselines() map[string]int64 {
	if q == nil {
		return nil
	}
	return q.baselines
}

func (q *quotas) find(prefix string) (at int, found bool) {
	return slices.BinarySearchFunc(q.allLimits(), prefix, func(l Quota, prefix string) int { return cmp.Compare(l.Prefix, prefix) })
}

// innermost returns the first limit that contains key among the one at a position and its parents, or -1.
func (q *quotas) innermost(at int, key string) int {
	for at >= 0 && !strings.HasPrefix(key, q.limits[at].Prefix) {
		at = q.parents[at]
	}
	return at
}

// containing yields the positions of the limits that contain key, from the inside out.
func (q *quotas) containing(key string) iter.Seq[int] {
	return func(yield func(int) bool) {
		at, found := q.find(key)
		if !found {
			at = q.innermost(at-1, key)
		}
		for ; at >= 0 && yield(at); at = q.parents[at] {
		}
	}
}

// limitAny reports whether a limit contains a key of mutations.
func (q *quotas) limitAny(mutations []*pb.Mutation) bool {
	if len(q.allLimits()) == 0 {
		return false
	}
	for _, m := range mutations {
		for range q.containing(string(m.GetKey())) {
			return true
		}
	}
	return false
}

// messages returns q for a snapshot.
func (q *quotas) messages() (limits []*pb.Quota, baselines []*snapshotpb.Baseline) {
	for _, l := range q.allLimits() {
		limits = append(limits, &pb.Quota{Prefix: []byte(l.Prefix), MaxBytes: uint64(l.MaxBytes), MaxKeys: uint64(l.MaxKeys), InitialBytes: uint64(l.initial)})
	}
	for _, group := range slices.Sorted(maps.Keys(q.allBaselines())) {
		baselines = append(baselines, &snapshotpb.Baseline{Prefix: []byte(group), Bytes: uint64(q.baselines[group])})
	}
	return limits, baselines
}

// loadQuotas is the inverse of messages.
func loadQuotas(limits []*pb.Quota, baselines []*snapshotpb.Baseline) (*quotas, error) {
	var all []Quota
	for i, m := range limits {
		l, err := quotaOf(m)
		if err != nil || i >= MaxQuotas || i > 0 && l.Prefix <= all[i-1].Prefix {
			return nil, errors.New("its quotas are invalid")
		}
		all = append(all, l)
	}
	sizes := make(map[string]int64)
	for _, m := range baselines {
		sizes[string(m.GetPrefix())] = int64(m.GetBytes())
	}
	return newQuotas(all, sizes), nil
}

func quotaOf(m *pb.Quota) (Quota, error) {
	const largest = 1 << 60
	switch {
	case len(m.GetPrefix()) == 0:
		return Quota{}, fmt.Errorf("%w: its prefix is empty; the setting quota_bytes limits all keys", ErrQuota)
	case len(m.GetPrefix()) > MaxQuotaPrefix:
		return Quota{}, fmt.Errorf("%w: its prefix is longer than %d bytes", ErrQuota, MaxQuotaPrefix)
	case max(m.GetMaxBytes(), m.GetMaxKeys()) > largest:
		return Quota{}, fmt.Errorf("%w: a limit can be at most %d", ErrQuota, largest)
	}
	return Quota{string(m.GetPrefix()), int64(m.GetMaxBytes()), int64(m.GetMaxKeys()), int64(m.GetInitialBytes())}, nil
}

// setQuota sets or removes the quota of a prefix. A limit may be below what the prefix uses.
func (s *State) setQuota(m *pb.Quota) error {
	if !s.since(version9) {
		return fmt.Errorf("%w: a quota requires version %d", ErrMinVersion, version9)
	}
	l, err := quotaOf(m)
	if err != nil {
		return err
	}
	l.noteInitialSize(s.space.live.usage(Prefix(l.Prefix)).Bytes)
	limits := append(make([]Quota, 0, len(s.quotas.allLimits())+1), s.quotas.allLimits()...)
	switch at, found := s.quotas.find(l.Prefix); {
	case l.MaxBytes == 0 && l.MaxKeys == 0 && !found:
		return fmt.Errorf("%w: %q", ErrNoQuota, l.Prefix)
	case l.MaxBytes == 0 && l.MaxKeys == 0:
		limits = slices.Delete(limits, at, at+1)
	case found && limits[at].MaxBytes == l.MaxBytes: // setting it again must not renew the allowance
		limits[at].MaxKeys = l.MaxKeys
	case found:
		limits[at] = l
	case len(limits) == MaxQuotas:
		return fmt.Errorf("%w: at most %d prefixes can have one; remove one first", ErrQuota, MaxQuotas)
	default:
		limits = slices.Insert(limits, at, l)
	}
	s.setQuotas(newQuotas(limits, s.quotas.allBaselines()))
	return nil
}

func (l *Quota) noteInitialSize(bytes int64) {
	if l.initial = bytes; l.MaxBytes == 0 || bytes <= l.MaxBytes {
		l.initial = 0
	}
}

// noteInitialSizes treats all quotas as if they were set now. A prefix that has outgrown its quota in
// version 9, or through a restore, would otherwise have no allowance left for cleaning up.
func (s *State) noteInitialSizes() {
	limits := slices.Clone(s.quotas.allLimits())
	for at := range limits {
		limits[at].noteInitialSize(s.accounts.limits[at].Bytes)
	}
	s.setQuotas(newQuotas(limits, s.quotas.allBaselines()))
}

// forgetInitialSizes ends the larger allowance of prefixes that have shrunk to their quotas. Since
// version 10, that allowance also shrinks with the prefix, in steps so that few entries pay for it.
func (s *State) forgetInitialSizes() {
	if s.quotas == nil {
		return
	}
	var limits []Quota
	for _, at := range s.quotas.above {
		l, size := s.quotas.limits[at], s.accounts.limits[at].Bytes
		if size <= l.MaxBytes || s.since(version10) && size < l.initial-l.initial/16 {
			if limits == nil {
				limits = slices.Clone(s.quotas.limits)
			}
			limits[at].noteInitialSize(size)
		}
	}
	if limits != nil {
		s.setQuotas(newQuotas(limits, s.quotas.baselines))
	}
}

// Quotas returns the quotas of prefixes, in ascending order, and what each prefix uses.
func (s *State) Quotas() ([]Quota, []Usage) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Clone(s.quotas.allLimits()), slices.Clone(s.accounts.limits)
}

// accounts holds the usage of the prefixes in quotas. The index has it too, but takes microseconds for
// each of its trees.
type accounts struct {
	limits []Usage           // in the order of quotas.limits
	groups map[string]*Usage // of those with a baseline
}

func (s *State) setQuotas(q *quotas) {
	a := accounts{limits: slices.Grow([]Usage(nil), len(q.allLimits())), groups: make(map[string]*Usage)}
	old, at := s.quotas.allLimits(), 0
	for _, l := range q.allLimits() {
		for at < len(old) && old[at].Prefix < l.Prefix {
			at++
		}
		if at < len(old) && old[at].Prefix == l.Prefix {
			a.limits = append(a.limits, s.accounts.limits[at])
		} else {
			a.limits = append(a.limits, s.space.live.usage(Prefix(l.Prefix)))
		}
	}
	for group := range q.allBaselines() {
		if group != "" {
			if a.groups[group] = s.accounts.groups[group]; a.groups[group] == nil {
				a.groups[group] = new(s.groupUsage(group))
			}
		}
	}
	s.quotas, s.accounts = q, a
}

// account records a change of one key.
func (s *State) account(key string, change Usage) {
	for at := range s.quotas.containing(key) {
		s.accounts.limits[at] = s.accounts.limits[at].plus(change)
	}
	if u := s.accounts.groups[GroupOf(key)]; u != nil {
		*u = u.plus(change)
	}
}

// accountBulk records the deletion of b's keys.
func (s *State) accountBulk(b *bulk) {
	for at, l := range s.quotas.allLimits() {
		s.accounts.limits[at] = s.accounts.limits[at].minus(b.trees.usage(Prefix(l.Prefix)))
	}
	for group, u := range s.accounts.groups {
		if group != LeaseGroup {
			*u = u.minus(b.trees.usage(Prefix(group)))
		}
	}
}

// accountLeases records that leases were granted or, if the number is negative, have ended.
func (s *State) accountLeases(n int64) {
	if u := s.accounts.groups[LeaseGroup]; u != nil {
		u.Bytes += n * leaseBytes
	}
}

// growth is what a command adds to some keys.
type growth struct {
	Usage
	kind writeKind // that has the least allowance
}

func (g growth) with(h growth) growth { return growth{g.plus(h.Usage), max(g.kind, h.kind)} }

// demand is what a command adds to the state, to each quota, and to each group.
type demand struct {
	quotas  *quotas
	grouped bool // whether to fill groups

	bytes  int64
	limits map[string]growth // by prefix
	groups map[string]growth
}

// add counts a key whose [record.quotaBytes] change. Its new value may be empty if it is unknown.
func (d *demand) add(key string, before, after int64, value Value) {
	if d.bytes += after - before; after == before {
		return
	}
	g := growth{Usage{min(after, 1) - min(before, 1), after - before}, kindOf(before, after, value)}
	for at := range d.quotas.containing(key) {
		if d.limits == nil {
			d.limits = make(map[string]growth)
		}
		prefix := d.quotas.limits[at].Prefix
		d.limits[prefix] = d.limits[prefix].with(g)
	}
	if d.grouped {
		if d.groups == nil {
			d.groups = make(map[string]growth)
		}
		d.groups[GroupOf(key)] = d.groups[GroupOf(key)].with(g)
	}
}

// demandOf returns the net demand of mutations, which add at most the given bytes. Range deletions
// count as zero.
func (s *State) demandOf(w writes, added uint64) *demand {
	d := &demand{quotas: s.quotas, grouped: s.size+added > s.reserveFrom()}
	seen := make(map[string]bool)
	for i, m := range slices.Backward(w.mutations) {
		if _, isRange := m.GetAction().(*pb.Mutation_DeleteRange); isRange || seen[string(m.GetKey())] {
			continue
		}
		key, before, after := string(m.GetKey()), int64(0), int64(0)
		if rec, found := s.newest(m.GetKey()); found {
			before = rec.quotaBytes()
		}
		if _, isPut := m.GetAction().(*pb.Mutation_Put); isPut {
			after = keyBytes + int64(len(key)+w.value(i).Len())
		}
		seen[key] = true
		d.add(key, before, after, w.value(i))
	}
	return d
}

// checkDemand checks the quotas of prefixes, from the inside out, then the reserve and the cluster's quota.
func (s *State) checkDemand(d *demand) error {
	for _, prefix := range slices.Backward(slices.Sorted(maps.Keys(d.limits))) {
		if at, found := s.quotas.find(prefix); found { // it may have been removed during a dry run
			if err := s.checkLimit(s.quotas.limits[at], s.accounts.limits[at], d.limits[prefix]); err != nil {
				return err
			}
		}
	}
	if err := s.checkReserve(d); err != nil {
		return err
	}
	return s.checkQuota(d.bytes)
}

func (s *State) checkLimit(l Quota, used Usage, g growth) error {
	if l.MaxKeys > 0 && g.Keys > 0 && used.Keys+g.Keys > l.MaxKeys {
		return &PrefixFullError{Prefix: l.Prefix, MaxKeys: l.MaxKeys}
	}
	allowed := l.ceiling(g.kind)
	if !s.since(version10) {
		allowed = l.ceilingInVersion9(g.kind, used.Keys)
	}
	if l.MaxBytes > 0 && g.Bytes > 0 && used.Bytes+g.Bytes > allowed {
		return &PrefixFullError{Prefix: l.Prefix, MaxBytes: l.MaxBytes}
	}
	return nil
}

// ceiling returns the size to which a kind of write can take the prefix. Half of the quota is left to
// marking. That is enough for all objects, because marking adds less than a third to the smallest.
func (l Quota) ceiling(kind writeKind) int64 {
	base := max(l.MaxBytes, l.initial)
	switch kind {
	case markingUpdate:
		return base + 3*base/4
	case tinyUpdate, smallUpdate:
		return base + base/4
	default:
		return l.MaxBytes
	}
}

// ceilingInVersion9 grows with the number of keys, so small keys could multiply a quota.
func (l Quota) ceilingInVersion9(kind writeKind, keys int64) int64 {
	allowed := l.MaxBytes
	if kind <= smallUpdate {
		allowed += allowed / 8
	}
	if kind <= tinyUpdate {
		allowed = max(allowed, l.initial) + tinyGrowth*keys
	}
	if kind == markingUpdate {
		allowed += tinyGrowth * keys
	}
	return allowed
}
