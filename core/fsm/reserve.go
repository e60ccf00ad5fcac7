package fsm

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/kubernetes"
)

const (
	// kubernetesReservePercent is the default of a cluster that has Kubernetes' keys.
	kubernetesReservePercent = 20

	// maxGroups is how many groups have their own share of the reserve. At most half of them can be new.
	maxGroups = 256
	// newGroupsShare is how many times the free space all new groups can have taken together. It stops a
	// program that uses a new prefix each time.
	newGroupsShare = 3

	// sharesRenewedEvery is a day, in the milliseconds of the replicated clock.
	sharesRenewedEvery = 24 * 60 * 60 * 1000

	// LeaseGroup stands for leases, which share the reserve with the groups of keys. It is no prefix.
	LeaseGroup = "leases"
)

// reserveShares is how many times the free space a group can have taken, and still make a kind of write.
var reserveShares = [...]int64{markingUpdate: 31, tinyUpdate: 3, smallUpdate: 2, ordinaryWrite: 1}

// GroupOf returns the prefix by which a key is counted under pressure, or "" if it has none. That is
// the key up to its first slash other than a leading one, or, for a key of Kubernetes, up to the end of
// its resource, as in "/registry/pods/" and "/registry/example.com/widgets/".
func GroupOf(key string) string {
	end := segmentEnd(key, 1)
	if kubernetes.IsObject(key) {
		end = len(kubernetes.Resource(key))
	}
	if end > MaxQuotaPrefix {
		return ""
	}
	return key[:end]
}

// GroupOfCommand returns the group of the first key that c may change, or "" if there is none.
func GroupOfCommand(c *pb.Command) string {
	key := firstChange(c.GetTxn())
	if all := c.GetWrite().GetMutations(); len(all) > 0 {
		key = all[0].GetKey()
	}
	return GroupOf(string(key[:min(len(key), MaxQuotaPrefix)]))
}

func firstChange(t *pb.Txn) []byte {
	for _, branch := range [][]*pb.Operation{t.GetSuccess(), t.GetFailure()} {
		for _, o := range branch {
			if m := o.GetMutation(); m != nil {
				return m.GetKey()
			}
			if key := firstChange(o.GetTxn()); key != nil {
				return key
			}
		}
	}
	return nil
}

// segmentEnd returns the position after the first slash of key from a position on, or 0 if there is none.
func segmentEnd(key string, from int) int {
	if i := strings.IndexByte(key[min(from, len(key)):], '/'); i >= 0 {
		return from + i + 1
	}
	return 0
}

func (s *State) reservePercent() uint64 {
	l := &s.cluster.limits
	switch {
	case !s.since(version9):
		return 0
	case !l.defaultReserve:
		return l.reservePercent
	}
	for _, key := range kubernetes.MarkerKeys() {
		if _, found := s.newest(bytesOf(key)); found {
			return kubernetesReservePercent
		}
	}
	return 0
}

// reserveFrom returns the size above which the state uses the reserve.
func (s *State) reserveFrom() uint64 {
	percent := s.reservePercent()
	if percent == 0 || s.cluster.limits.quota == 0 {
		return math.MaxUint64
	}
	return s.cluster.limits.quota - s.cluster.limits.quota/100*percent
}

// needsReserve reports whether the state uses the reserve after d.
func (s *State) needsReserve(d *demand) bool {
	return d.grouped && d.bytes > 0 && s.size+uint64(d.bytes) > s.reserveFrom()
}

// leaseDemand returns the demand of a new lease.
func (s *State) leaseDemand() demand {
	d := demand{bytes: leaseBytes, grouped: s.size+leaseBytes > s.reserveFrom()}
	if d.grouped {
		d.groups = map[string]growth{LeaseGroup: {Usage{Bytes: leaseBytes}, ordinaryWrite}}
	}
	return d
}

func (s *State) groupUsage(group string) Usage {
	if group == LeaseGroup { // the rest of the state
		return Usage{Bytes: int64(s.size) - s.space.live.usage(Prefix("")).Bytes}
	}
	return s.space.live.usage(Prefix(group))
}

// isNew reports whether a group had no keys when it first grew into the reserve, or would have none now.
// Keys without a group count as new.
func (s *State) isNew(group string) bool {
	if group == "" || group == LeaseGroup {
		return group == ""
	}
	if baseline, found := s.quotas.allBaselines()[group]; found {
		return baseline == 0
	}
	return s.groupUsage(group).Keys == 0
}

// newGroups returns how many new groups have their own share, how many of those are empty again, and how
// much all new groups have taken. Each counts with at most the free space, so that one is never too many.
func (s *State) newGroups() (count, empty int, taken int64) {
	free := s.freeBytes()
	for group, u := range s.accounts.groups {
		if !s.isNew(group) {
			continue
		}
		if count, taken = count+1, taken+min(free, s.taken(group)); u.Keys == 0 {
			empty++
		}
	}
	return count, empty, taken + min(free, s.taken(""))
}

func (s *State) freeBytes() int64 {
	quota := s.cluster.limits.quota
	return int64(min(quota-min(quota, s.size), math.MaxInt64/(2*maxGroups)))
}

// shares returns d's growth by the share that it counts against: that of its group if the group has or
// can get one, and otherwise that of "".
func (s *State) shares(d *demand) map[string]growth {
	newOnes, empty, _ := s.newGroups()
	shares, vacant := make(map[string]growth), maxGroups-len(s.accounts.groups)+empty // see enterReserve
	newOnes -= empty
	for _, group := range slices.Sorted(maps.Keys(d.groups)) {
		g := d.groups[group]
		switch {
		case s.accounts.groups[group] != nil, group == LeaseGroup:
		case group == "" || vacant <= 0 || g.Bytes <= 0:
			group = ""
		case !s.isNew(group):
			vacant--
		case newOnes < maxGroups/2:
			vacant, newOnes = vacant-1, newOnes+1
		default:
			group = ""
		}
		shares[group] = shares[group].with(g)
	}
	return shares
}

// taken returns how much of the reserve a share has taken. That of "" is what the others do not explain.
func (s *State) taken(group string) int64 {
	baselines := s.quotas.allBaselines()
	baseline, found := baselines[group]
	switch {
	case !found:
		return 0
	case group != "":
		return s.accounts.groups[group].Bytes - baseline
	}
	bytes := int64(s.size) - baseline
	for other, u := range s.accounts.groups {
		bytes -= u.Bytes - baselines[other]
	}
	return bytes
}

// checkReserve refuses to let a group take more of the reserve than it leaves free. These are the
// dynamic thresholds of Choudhury and Hahne (1998), which share the buffer of a network switch.
func (s *State) checkReserve(d *demand) error {
	if !s.needsReserve(d) {
		return nil
	}
	quota := s.cluster.limits.quota
	free := int64(quota - min(quota, s.size+uint64(d.bytes))) // it is less than the state's size
	if from := s.reserveFrom(); s.size < from && s.size+uint64(d.bytes)-from <= uint64(free) {
		return nil // only its end is in the reserve
	}
	shares := s.shares(d)
	_, _, byNew := s.newGroups()
	for _, group := range slices.Sorted(maps.Keys(shares)) {
		g := shares[group]
		if g.Bytes <= 0 {
			continue
		}
		allowed := free * reserveShares[g.kind]
		if s.taken(group)+g.Bytes > allowed {
			return s.refuseShare(group, d)
		}
		if s.isNew(group) {
			if byNew += g.Bytes; byNew > newGroupsShare*allowed {
				return s.refuseShare("", d)
			}
		}
	}
	return nil
}

// refuseShare returns the error for a demand that exceeds a group's share. If it does not even fit the
// quota, the cluster is simply full, unless the group has taken the most and much of its share.
func (s *State) refuseShare(group string, d *demand) error {
	quota := s.cluster.limits.quota
	if full := s.checkQuota(d.bytes); full != nil {
		if shares := s.takenShares(); len(shares) == 0 || shares[0].Prefix != group || 2*uint64(shares[0].Bytes)+s.size < quota {
			return full
		}
	}
	return &PrefixFullError{Prefix: strings.Clone(group), ClusterQuota: quota}
}

// enterReserve notes the baselines of the groups that an admitted demand first takes into the reserve.
func (s *State) enterReserve(d *demand) {
	if !s.needsReserve(d) || s.size < s.reserveFrom() {
		return
	}
	known, added := s.quotas.allBaselines(), make(map[string]int64)
	if len(known) == 0 {
		added[""] = int64(s.size)
	}
	for group := range s.shares(d) {
		if _, found := known[group]; !found && group != "" {
			added[strings.Clone(group)] = s.groupUsage(group).Bytes
		}
	}
	if len(added) > 0 {
		for group, baseline := range known {
			// A new group that is empty again has taken nothing, and gives up its place.
			if u := s.accounts.groups[group]; group == "" || baseline > 0 || u.Bytes > 0 || group == LeaseGroup || d.groups[group].Bytes > 0 {
				added[group] = baseline
			}
		}
		s.setQuotas(newQuotas(s.quotas.allLimits(), added))
	}
}

// releaseReserve forgets the baselines once the state no longer uses the reserve.
func (s *State) releaseReserve() {
	if len(s.quotas.allBaselines()) > 0 && s.size <= s.reserveFrom() {
		s.setQuotas(newQuotas(s.quotas.limits, nil))
	}
}

// renewShares forgets what groups have taken, except those that have exhausted their share. Growth of
// long ago must not count against a group when another fills the cluster.
func (s *State) renewShares() {
	known := s.quotas.allBaselines()
	if len(known) == 0 {
		return
	}
	kept := map[string]int64{"": int64(s.size)}
	_, _, byNew := s.newGroups()
	for group, baseline := range known {
		if taken := s.taken(group); s.exhausts(taken) || s.isNew(group) && s.exhausts(byNew/newGroupsShare) {
			if kept[""] -= taken; group != "" {
				kept[group] = baseline
			}
		}
	}
	s.setQuotas(newQuotas(s.quotas.limits, kept))
}

// exhausts reports whether a group that has taken so much can add little more.
func (s *State) exhausts(taken int64) bool {
	l := &s.cluster.limits
	return taken > 0 && s.freeBytes()-taken < min(2*int64(l.key+l.value), taken/4)
}

// Reserve describes the last part of the cluster's quota.
type Reserve struct {
	// Percent is its size, or 0 if the cluster has none.
	Percent uint64
	// Shares lists the groups that have grown into it, by how much they have taken, largest first.
	Shares []Share
}

// Share is what a group has taken of the reserve. Its prefix may also be [LeaseGroup], or empty for keys
// without a group and for the groups that got no share of their own.
type Share struct {
	Prefix string
	Bytes  int64
	// Exhausted means that the group cannot add a key of the cluster's maximum size, and has taken
	// nearly as much as it may. With the empty prefix, it also says that of all new groups together.
	Exhausted bool
}

// Reserve returns the state of the reserve.
func (s *State) Reserve() Reserve {
	s.mu.RLock()
	defer s.mu.RUnlock()
	r := Reserve{s.reservePercent(), s.takenShares()}
	for i, share := range r.Shares {
		r.Shares[i].Exhausted = s.exhausts(share.Bytes)
	}
	if _, _, byNew := s.newGroups(); s.exhausts(byNew / newGroupsShare) {
		r.Shares = slices.DeleteFunc(r.Shares, func(s Share) bool { return s.Prefix == "" })
		r.Shares = slices.Insert(r.Shares, 0, Share{"", byNew, true})
	}
	return r
}

// takenShares returns the shares that have taken anything, largest first.
func (s *State) takenShares() (shares []Share) {
	for group := range s.quotas.allBaselines() {
		if taken := s.taken(group); taken > 0 {
			shares = append(shares, Share{Prefix: group, Bytes: taken})
		}
	}
	slices.SortFunc(shares, func(a, b Share) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Prefix, b.Prefix)) })
	return shares
}
