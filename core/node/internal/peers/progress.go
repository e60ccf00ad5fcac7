package peers

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Outlook says how a member that is behind is doing.
type Outlook int

// The outlooks. The comments name the fields of [Progress] that apply, besides Left.
const (
	NotBehind            Outlook = iota // or not measured for long enough, or silent
	CatchesUp                           // Snapshot, Rate, Writes, ETA
	InstallsSnapshot                    // or receives its end
	ReceivesEntry                       // Entry
	ReceivesLargeRequest                // which hides its rate
	SnapshotsFail                       // Failures, Failure
	StoresNothing                       // Stalled, SlowDisk
	TooSlow                             // Snapshot, Rate, Writes, SlowDisk
)

// Progress describes a member that responds but has lagged for several seconds.
type Progress struct {
	Outlook Outlook
	Left    uint64 // bytes that it lacks

	Snapshot     bool          // it is receiving a snapshot, and not the log
	Rate, Writes float64       // bytes per second that it receives, and that clients write
	ETA          time.Duration // until it has caught up
	Entry        uint64        // the size of the entry that it is receiving
	Failures     int           // of snapshots in a row
	Failure      error         // the last of them
	Stalled      time.Duration // for at least how long it has stored nothing
	SlowDisk     time.Duration // see [Reading]
}

// Stuck reports whether the member will not catch up as things stand.
func (p Progress) Stuck() bool {
	return p.Outlook == SnapshotsFail || p.Outlook == StoresNothing || p.Outlook == TooSlow
}

// progress judges the samples. logLeft is the size of the entries that the member lacks. unfailing is set
// if no request has failed since it last stored any.
func (c *catchUp) progress(logLeft uint64, unfailing bool, slowDisk time.Duration) Progress {
	oldest := c.samples[0]
	window := c.totals.at.Sub(oldest.at)
	if window < behindAfter {
		return Progress{}
	}
	receiving := !c.snapshot.active && unfailing && slowDisk == 0 // the transport fails a request that stalls
	inFlight := receiving && c.large > c.index                    // a large request
	measured := inFlight && c.requestRate > 0
	ratesSince := func(s totals) (rate, writes float64) {
		if rate, writes = c.ratesSince(s); measured {
			rate = c.requestRate
		}
		return rate, writes
	}
	rate, writes := ratesSince(oldest)
	if i := slices.IndexFunc(c.samples, func(s totals) bool { return c.totals.at.Sub(s.at) < recentWindow }); i > 0 && rate <= writes {
		if r, w := ratesSince(c.samples[i-1]); r > 2*w { // a burst has ended
			rate, writes = r, w
		}
	}
	// Until the window is full, allow for what a large request in flight may add to the rate. Later that
	// would hide a link that is too slow, because its requests keep growing.
	unseen := 0.0
	if inFlight && !measured && (window < rateWindow || rate == 0) {
		unseen = float64(c.largeSize) / window.Seconds()
	}
	// The rate says little about an entry that is larger than all that it is based on.
	outsized := !measured && c.next > max(fullEntry, c.totals.received-oldest.received)
	snapshotLeft := c.snapshot.size - min(c.snapshot.sent, c.snapshot.size)
	p := Progress{Left: logLeft + snapshotLeft, Snapshot: c.snapshot.active, Rate: rate, Writes: writes, SlowDisk: slowDisk}
	switch {
	case c.failures > 1:
		p.Outlook, p.Failures, p.Failure = SnapshotsFail, c.failures, c.failure
	case c.snapshot.active && snapshotLeft == 0:
		p.Outlook = InstallsSnapshot
	case outsized && receiving:
		p.Outlook, p.Entry = ReceivesEntry, c.next
	case rate < unseen, rate <= writes && rate+unseen > writes:
		p.Outlook = ReceivesLargeRequest
	case rate > writes:
		p.Outlook, p.ETA = CatchesUp, time.Duration(min(float64(p.Left)/(rate-writes)+1, 1e9))*time.Second
	case rate == 0 && window < rateWindow:
		return Progress{}
	case rate == 0:
		p.Outlook, p.Stalled = StoresNothing, rateWindow
	default:
		p.Outlook = TooSlow
	}
	return p
}

// String returns the whole of [Progress.Describe].
func (p Progress) String() string {
	what, remedy := p.Describe()
	if remedy != "" {
		return what + ": " + remedy
	}
	return what
}

// Describe returns the texts of node.Member.Behind and BehindRemedy.
func (p Progress) Describe() (text, remedy string) {
	behind, what, cause := "behind by "+sizeText(float64(p.Left)), "the log", ""
	if p.Snapshot {
		what = "a snapshot"
	}
	if p.SlowDisk > 0 {
		cause = fmt.Sprintf(", and a write to its disk takes %v", p.SlowDisk.Round(time.Millisecond))
	}
	switch p.Outlook {
	case CatchesUp:
		return fmt.Sprintf("%s, receives %s at %s/s, and will catch up in about %v", behind, what, sizeText(p.Rate), p.ETA), ""
	case InstallsSnapshot:
		return behind + ", and is receiving the end of a snapshot or installing it", ""
	case ReceivesEntry:
		return fmt.Sprintf("%s, and is receiving one entry of %s", behind, sizeText(float64(p.Entry))), ""
	case ReceivesLargeRequest:
		return behind + ", and is receiving a large request", ""
	case SnapshotsFail:
		why := strings.ReplaceAll(p.Failure.Error(), ": ", ", ")
		return fmt.Sprintf("%s, and %d snapshots in a row have failed (%s)", behind, p.Failures, why), "check its log, its disk space and its link to the leader"
	case StoresNothing:
		return fmt.Sprintf("%s, and has stored nothing for at least %v%s", behind, p.Stalled, cause), "check its log, its disk and its link to the leader"
	case TooSlow:
		return fmt.Sprintf("%s, and will not catch up, because it receives %s at %s/s while clients write %s/s%s",
			behind, what, sizeText(p.Rate), sizeText(p.Writes), cause), "give it a faster link or disk, or write less"
	}
	return "", ""
}

// sizeText formats a number of bytes.
func sizeText(bytes float64) string {
	unit := "B"
	for _, larger := range [...]string{"KiB", "MiB", "GiB"} {
		if bytes >= 1024 {
			bytes, unit = bytes/1024, larger
		}
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", bytes), ".0") + unit
}
