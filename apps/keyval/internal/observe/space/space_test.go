package space

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
)

type fakeNode struct {
	parts  []fsm.PrefixUsage
	quotas []fsm.Quota
	used   []fsm.Usage
	shares []fsm.Share
	leases fsm.LeaseUsage
	window time.Duration
}

func (n fakeNode) Usage(fsm.UsageQuery) (r fsm.UsageReport) {
	for _, p := range n.parts {
		r.Total.Growth += p.Growth
	}
	r.Parts, r.Leases, r.Window = n.parts, n.leases, cmp.Or(n.window, time.Minute)
	return r
}

func (n fakeNode) Quotas() ([]fsm.Quota, []fsm.Usage) { return n.quotas, n.used }
func (n fakeNode) Reserve() fsm.Reserve               { return fsm.Reserve{Shares: n.shares} }

const mib = 1 << 20

func part(prefix string, size int64, growth float64) fsm.PrefixUsage {
	return fsm.PrefixUsage{Prefix: prefix, Bytes: size * mib, Growth: growth * mib}
}

func TestOutlook(t *testing.T) {
	runaway := []fsm.PrefixUsage{part("large/", 400, 0), part("fast/", 100, 1)}
	for _, tt := range []struct {
		name   string
		node   fakeNode
		size   uint64
		fullIn time.Duration
		want   []string
	}{
		{name: "an import into an empty cluster", node: fakeNode{parts: runaway[1:]}, size: 100},
		{name: "just after a compaction", node: fakeNode{parts: runaway, window: 2 * time.Second}, size: 500},
		{name: "slow growth", node: fakeNode{parts: []fsm.PrefixUsage{part("a/", 500, 0.125)}}, size: 500, fullIn: 4000 * time.Second},
		{
			name: "the fastest is the cause, and not the largest", node: fakeNode{parts: runaway}, size: 500, fullIn: 500 * time.Second,
			want: []string{`cause: the prefix "fast/" uses 100MiB, and grows by 60MiB a minute`},
		},
		{
			name: "a tiny prefix is not the cause", node: fakeNode{parts: []fsm.PrefixUsage{runaway[0], part("tiny/", 1, 1)}}, size: 950, fullIn: 50 * time.Second,
			want: []string{`cause: the prefix "large/" is the largest, with 400MiB`},
		},
		{
			name: "nothing grows", node: fakeNode{parts: runaway[:1]}, size: 950,
			want: []string{`cause: the prefix "large/" is the largest, with 400MiB`},
		},
		{
			name: "the reserve has stopped it", node: fakeNode{parts: runaway, shares: []fsm.Share{{Prefix: "fast/", Exhausted: true}, {Prefix: "large/"}}}, size: 890,
			want: []string{`full: the prefix "fast/" has filled its share of the cluster's quota of 1000MiB, and cannot grow`},
		},
		{
			name: "leases leak", node: fakeNode{shares: []fsm.Share{{Prefix: fsm.LeaseGroup, Exhausted: true}}}, size: 890,
			want: []string{`full: the group of all leases has filled its share of the cluster's quota of 1000MiB, and cannot grow`},
		},
		{
			name: "leases leak without a reserve", node: fakeNode{parts: runaway[:1], leases: fsm.LeaseUsage{Count: 9830400, Bytes: 600 * mib}}, size: 1000,
			want: []string{`cause: leases use 600MiB, because there are 9830400 of them`},
		},
		{
			name: "its quota will stop it", size: 500,
			node: fakeNode{parts: runaway, quotas: []fsm.Quota{{Prefix: "fa", MaxBytes: 200 * mib}}, used: []fsm.Usage{{Bytes: 100 * mib}}},
		},
		{
			name: "quotas of prefixes",
			node: fakeNode{
				quotas: []fsm.Quota{{Prefix: "a", MaxBytes: 100 * mib}, {Prefix: "b", MaxBytes: mib, MaxKeys: 10}, {Prefix: "c", MaxKeys: 10}, {Prefix: "\xff", MaxKeys: 10}},
				used:   []fsm.Usage{{Bytes: 95 * mib}, {Keys: 20}, {Keys: 8}, {Keys: 9}},
			},
			want: []string{
				`full: the prefix "b" uses 200 % of its quota of 10 keys`, `full: the prefix "a" uses 95 % of its quota of 100MiB`,
				`full: a prefix uses 90 % of its quota of 10 keys`,
			},
		},
	} {
		o := NewMonitor(func() State { return tt.node }).Outlook(tt.size*mib, 1000*mib)
		var got []string
		for _, w := range o.Warnings {
			got = append(got, fmt.Sprintf("%s: %s", w.Kind, w))
		}
		if o.FullIn != tt.fullIn || !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v and %q, want %v and %q", tt.name, o.FullIn, got, tt.fullIn, tt.want)
		}
	}
}
