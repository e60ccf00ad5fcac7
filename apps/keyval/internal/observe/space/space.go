// Package space forecasts when the cluster's quota will be full, and names the prefixes that are the cause
// or have reached their own limits.
package space

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/storage/bytesize"
)

const (
	// Horizon is how soon the quota must be full to cause a warning.
	Horizon = time.Hour
	// forecastFrom is the fraction of the quota below which there is no forecast. Any import would
	// otherwise look like a runaway program.
	forecastFrom = 0.25
	// nearlyFull is the fraction of a limit that causes a warning.
	nearlyFull = 0.9
	// causeShare is the fraction of the growth or of the size that makes a prefix the cause.
	causeShare = 0.25
	// leastCause is the fraction of the size below which a prefix is not the cause, however it grows.
	leastCause = 0.01

	maxFull     = 10 // prefixes in an outlook
	minWindow   = 15 * time.Second
	reportEvery = 2 * time.Second
)

// State is what a monitor needs from an [fsm.State].
type State interface {
	Usage(q fsm.UsageQuery) fsm.UsageReport
	Quotas() ([]fsm.Quota, []fsm.Usage)
	Reserve() fsm.Reserve
}

// A Monitor examines the state of a node. It is safe for concurrent use.
type Monitor struct {
	state func() State

	mu     sync.Mutex
	at     time.Time
	report fsm.UsageReport
}

// NewMonitor returns a monitor of the state that current returns, which a restore replaces.
func NewMonitor(current func() State) *Monitor { return &Monitor{state: current} }

// Report returns the usage of the main prefixes, at most two seconds old. The caller must not change it.
func (m *Monitor) Report() fsm.UsageReport {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.at) >= reportEvery {
		m.report = m.state().Usage(fsm.UsageQuery{Now: time.Now()})
		m.at = time.Now()
	}
	return m.report
}

// otherShares names the shares of the reserve that belong to no prefix.
var otherShares = map[string]string{"": "the group of new prefixes, keys without one, and prefixes beyond the first 256", fsm.LeaseGroup: LeaseShare}

// LeaseShare is [api.PrefixWarning.Other] for the share of all leases. Older releases send the same.
const LeaseShare = "the group of all leases"

// An Outlook says how space is running out.
type Outlook struct {
	// FullIn is when the quota will be full at the present rate, or 0 if there is no forecast.
	FullIn   time.Duration
	Warnings []api.PrefixWarning
}

// Outlook returns the outlook of a state with the given size and quota, which may be 0 for none.
func (m *Monitor) Outlook(size, quota uint64) (o Outlook) {
	quotas, used := m.state().Quotas()
	o.Warnings = fullPrefixes(quotas, used)
	if quota == 0 || float64(size) < forecastFrom*float64(quota) {
		return o
	}
	free, exhausted := float64(quota-min(size, quota)), make(map[string]bool)
	for _, s := range m.state().Reserve().Shares {
		if s.Exhausted && len(exhausted) < maxFull {
			exhausted[s.Prefix] = true
			w := warning(api.PrefixFull, s.Prefix, "has filled its share of the cluster's quota of %s, and cannot grow", sizeText(float64(quota)))
			w.Share = true
			if w.Other = otherShares[s.Prefix]; w.Other != "" {
				w.Prefix = ""
			}
			o.Warnings = append(o.Warnings, w)
		}
	}
	r := m.Report()
	if r.Window < minWindow && !r.Estimated { // a few writes just after a start or a compaction are no trend
		r.Total.Growth, r.Parts = 0, slices.Clone(r.Parts)
		for i := range r.Parts {
			r.Parts[i].Growth = 0
		}
	}
	growth, fastest, largest := r.Total.Growth, fsm.PrefixUsage{}, fsm.PrefixUsage{}
	for _, p := range r.Parts {
		switch {
		case p.IsKey:
			continue
		case exhausted[p.Prefix] || room(p.Prefix, quotas, used) < free: // it stops before the cluster is full
			growth -= max(0, p.Growth)
		case p.Growth > fastest.Growth:
			fastest = p
		}
		if p.Bytes > largest.Bytes {
			largest = p
		}
	}
	if growth >= 1 && free > 0 {
		o.FullIn = time.Duration(min(math.Ceil(free/growth), math.MaxInt32)) * time.Second
	}
	short, soon := float64(size) >= nearlyFull*float64(quota), o.FullIn > 0 && o.FullIn < Horizon
	switch {
	case (soon || free == 0) && fastest.Growth >= causeShare*max(1, growth) && float64(fastest.Bytes) >= leastCause*float64(size):
		o.Warnings = append(o.Warnings, warning(api.PrefixCause, fastest.Prefix, "uses %s, and grows by %s a minute", sizeText(float64(fastest.Bytes)), sizeText(60*fastest.Growth)))
	case (short || soon) && r.Leases.Bytes > largest.Bytes && float64(r.Leases.Bytes) >= causeShare*float64(size):
		o.Warnings = append(o.Warnings, api.PrefixWarning{
			Kind: api.PrefixCause, Other: fsm.LeaseGroup, Message: fmt.Sprintf("use %s, because there are %d of them", sizeText(float64(r.Leases.Bytes)), r.Leases.Count),
		})
	case short && float64(largest.Bytes) >= causeShare*float64(size):
		o.Warnings = append(o.Warnings, warning(api.PrefixCause, largest.Prefix, "is the largest, with %s", sizeText(float64(largest.Bytes))))
	}
	return o
}

// room returns by how many bytes the quotas let a prefix grow.
func room(prefix string, quotas []fsm.Quota, used []fsm.Usage) float64 {
	bytes := math.Inf(1)
	for i, q := range quotas {
		if !strings.HasPrefix(prefix, q.Prefix) {
			continue
		}
		if q.MaxBytes > 0 {
			bytes = min(bytes, float64(q.MaxBytes-used[i].Bytes))
		}
		if q.MaxKeys > 0 && used[i].Keys >= q.MaxKeys {
			bytes = min(bytes, 0)
		}
	}
	return bytes
}

// fullPrefixes returns warnings for the prefixes that are closest to their quotas.
func fullPrefixes(quotas []fsm.Quota, used []fsm.Usage) (warnings []api.PrefixWarning) {
	fraction := func(n, limit int64) float64 {
		if limit == 0 {
			return 0
		}
		return float64(n) / float64(limit)
	}
	fill := func(i int) float64 {
		return max(fraction(used[i].Bytes, quotas[i].MaxBytes), fraction(used[i].Keys, quotas[i].MaxKeys))
	}
	var full []int
	for i := range quotas {
		if fill(i) >= nearlyFull {
			full = append(full, i)
		}
	}
	slices.SortStableFunc(full, func(a, b int) int { return cmp.Compare(fill(b), fill(a)) })
	for _, i := range full[:min(len(full), maxFull)] {
		limit := sizeText(float64(quotas[i].MaxBytes))
		if fraction(used[i].Bytes, quotas[i].MaxBytes) < fill(i) {
			limit = fmt.Sprintf("%d keys", quotas[i].MaxKeys)
		}
		warnings = append(warnings, warning(api.PrefixFull, quotas[i].Prefix, "uses %.0f %% of its quota of %s", math.Floor(100*fill(i)), limit))
	}
	return warnings
}

func warning(kind, prefix, format string, args ...any) api.PrefixWarning {
	if !utf8.ValidString(prefix) {
		prefix = ""
	}
	return api.PrefixWarning{Kind: kind, Prefix: prefix, Message: fmt.Sprintf(format, args...)}
}

func sizeText(bytes float64) string { return bytesize.Format(int64(min(bytes, 1<<62))) }
