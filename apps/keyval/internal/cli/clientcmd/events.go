package clientcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/storage/bytesize"
)

// eventsCommand is keyval events.
func eventsCommand() *cmdline.Command {
	var q api.TimelineQuery
	var since, until momentFlag
	since.aliased("since", "from", "start of the period").Shown = "an hour before its end"
	until.aliased("until", "to", "end of the period").Shown = "now"
	return define(&cmdline.Command{
		Name: "events", Summary: "show outages, elections and other events",
		About: cmdline.Prose("Prints what the members have recorded, oldest first: outages, events and a summary of the metrics.\n" +
			"It needs no leader, and names the members that do not answer. Times are in the local time zone.\n\n" + momentAbout),
		Examples: `
  # What happened last night?
  keyval events -since 'yesterday 22:00' -until 06:00
`,
		Flags: []*cmdline.Setting{
			since.Setting, until.Setting,
			{Name: "limit", Arg: "N", NoEnv: true, Usage: "show only the newest N events", Default: "1000", Parse: cmdline.Count(&q.Limit, 1, 10_000)},
		},
	}, action{
		run: func(ctx context.Context, s *session) error {
			s.noteBareRevisions(&since, &until)
			// Revisions are compared first, because two can have the same time.
			if err := cmp.Or(checkOrder(&since, &until), s.resolveTime(ctx, &since), s.resolveTime(ctx, &until), checkOrder(&since, &until)); err != nil {
				return err
			}
			if !until.given() && since.time.After(time.Now()) {
				return cmdline.Usagef("%s is in the future, at %s: give an earlier time", since.Label(), zonedTime(since.time))
			}
			q.Since, q.Until = since.time, until.time
			return s.events(ctx, q)
		},
	})
}

// resolveTime replaces the revision in a flag with its time. It refuses a number that could be either.
func (s *session) resolveTime(ctx context.Context, f *momentFlag) error {
	if f.isBareNumber() && !f.time.IsZero() {
		return f.checkNumber(s.anyStatus(ctx).Revision)
	}
	if !f.given() || !f.time.IsZero() {
		return nil
	}
	only := []client.ReadOption{client.Since(client.Revision(max(f.revision, 1) - 1)), client.Until(f.Moment), client.PageSize(1), client.Stale(0)}
	for page, err := range s.History(ctx, client.Prefix(""), only...) {
		if err != nil {
			return fmt.Errorf("cannot find the time of r%d: %w; give a time instead", f.revision, failure(ctx, err))
		}
		if page.Revision < f.revision {
			return cmdline.Usagef("%s r%d does not exist yet: the cluster is at r%d", f.Label(), f.revision, page.Revision)
		}
		if len(page.Changes) > 0 {
			f.time = page.Changes[0].Time
			break
		}
	}
	if f.time.IsZero() {
		return cmdline.Usagef("the history has no time for r%d: give a time instead", f.revision)
	}
	f.revision = 0
	return nil
}

func (s *session) events(ctx context.Context, q api.TimelineQuery) error {
	t, err := s.Timeline(ctx, q)
	if err != nil {
		return err
	}
	if s.format == formatJSON {
		return s.json(t)
	}
	for _, o := range t.Outages {
		if err := s.line("Outage at "+zonedTime(o.Since)+".", oneLine(o.Message)); err != nil {
			return err
		}
	}
	if len(t.Outages) > 0 {
		_ = s.line() // the next write reports an error
	}
	if err := s.table(eventRows(t)...); err != nil {
		return err
	}
	if rows := metricRows(t); len(rows) > 1 {
		if err := errors.Join(s.line(), s.table(rows...)); err != nil {
			return err
		}
	}
	for _, note := range append(lagNote(t), timelineGaps(t)...) {
		if err := s.line(note); err != nil {
			return err
		}
	}
	return nil
}

// oneLine quotes text from a node if it is not safe for a terminal.
func oneLine(text string) string { return cell(text, len(text)) }

func eventRows(t api.Timeline) [][]string {
	if len(t.Events) == 0 {
		return [][]string{{"no events from " + zonedTime(t.Since) + " to " + zonedTime(t.Until)}}
	}
	rows := [][]string{{"TIME", "SEVERITY", "EVENT"}}
	for _, e := range t.Events {
		text := e.Message
		if e.Kind == api.KindCertificate { // no other message has a time
			text = localTimes(text)
		}
		if e.User != "" {
			text += " (by " + e.User + ")"
		}
		if e.Count > 1 && e.Until.Sub(e.At) >= time.Second {
			text += " (until " + zonedTime(e.Until) + ")"
		}
		rows = append(rows, []string{zonedTime(e.At), oneLine(e.Severity), oneLine(text)})
	}
	return rows
}

// metricRows summarizes each member's points, and the cluster's.
func metricRows(t api.Timeline) [][]string {
	rows := [][]string{{"NODE", "WRITES", "REJECTED", "FAILED", "WORST P50", "WORST P99", "MAX DISK", "MAX MEMORY"}}
	add := func(name string, points []api.Point) {
		var sum api.Point
		for _, p := range points {
			sum.Writes, sum.Refused, sum.Failed = sum.Writes+p.Writes, sum.Refused+p.Refused, sum.Failed+p.Failed
			sum.P50MS, sum.P99MS = max(sum.P50MS, p.P50MS), max(sum.P99MS, p.P99MS)
			sum.DiskBytes, sum.MemoryBytes = max(sum.DiskBytes, p.DiskBytes), max(sum.MemoryBytes, p.MemoryBytes)
		}
		count := func(n uint64) string { return strconv.FormatUint(n, 10) }
		size := func(n uint64) string { return bytesize.Format(int64(min(n, math.MaxInt64))) }
		latency := func(ms float64) string {
			if ms == 0 {
				return "-"
			}
			return fmt.Sprintf("%.1f ms", ms)
		}
		if len(points) > 0 {
			rows = append(rows, []string{
				oneLine(name), count(sum.Writes), count(sum.Refused), count(sum.Failed),
				latency(sum.P50MS), latency(sum.P99MS), size(sum.DiskBytes), size(sum.MemoryBytes),
			})
		}
	}
	for _, m := range slices.SortedFunc(slices.Values(t.Members), func(a, b api.MemberTimeline) int { return compareIDs(a.ID, b.ID) }) {
		add(m.ID, m.Points)
	}
	if len(rows) > 2 {
		add("all", t.Points)
	}
	return rows
}

// lagNote reports the highest lag, if there was any. It has no column, because a leader records the
// lag of the slowest member as its own.
func lagNote(t api.Timeline) []string {
	if t.Total == nil || t.Total.LagEntries == 0 {
		return nil
	}
	entries := "entries"
	if t.Total.LagEntries == 1 {
		entries = "entry"
	}
	return []string{fmt.Sprintf("the slowest member was up to %d log %s behind", t.Total.LagEntries, entries)}
}

// timelineGaps says what a timeline lacks, and why.
func timelineGaps(t api.Timeline) (gaps []string) {
	var begins time.Time
	for _, m := range t.Members {
		if m.Error != "" {
			gaps = append(gaps, oneLine("the records of "+m.ID+" are missing: "+m.Error))
		}
		if m.Warning != "" {
			gaps = append(gaps, oneLine(m.ID+" "+m.Warning))
		}
		if begins.IsZero() || !m.Begins.IsZero() && m.Begins.Before(begins) {
			begins = m.Begins
		}
	}
	if begins.After(t.Since) {
		gaps = append(gaps, "the timeline begins at "+zonedTime(begins))
	}
	if t.OmittedEvents > 0 {
		gaps = append(gaps, fmt.Sprintf("older events are not shown (%d): raise -limit, or choose an earlier -until", t.OmittedEvents))
	}
	if slices.Contains(t.Hidden, api.HiddenMetrics) {
		gaps = append(gaps, "metrics are not shown: they require the metrics permission")
	}
	if slices.Contains(t.Hidden, api.HiddenAccess) {
		gaps = append(gaps, "users and roles are not shown: they require the root role, and a node that is up to date")
	}
	return gaps
}
