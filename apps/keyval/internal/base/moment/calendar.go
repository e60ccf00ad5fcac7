package moment

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // container images and Windows have no zone database

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

var (
	dayPattern      = lazyregexp.New(`(?i)^(?:(today|yesterday)|(\d{4})[-/](\d\d?)[-/](\d\d?)|(\d\d?)[-/.](\d\d?)[-/.](\d{4}))(?:T|,? at |,? |$)`)
	dayAfterPattern = lazyregexp.New(`(?i)^(.+) (today|yesterday)$`)
	basicPattern    = lazyregexp.New(`(?i)^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)?`)
	clockPattern    = lazyregexp.New(`(?i)^(?:(noon|midnight)|(\d\d?)(?::(\d\d)(?::(\d\d)(?:[.,](\d+))?)?)?(?: ?([ap])m\b)?) ?`)
	// An abbreviation may follow an offset, as when Go prints a time.
	offsetPattern = lazyregexp.New(`(?i)^(?:UTC|GMT)?([-+])(\d\d?)(?::?(\d\d))?(?: [A-Z]{3,5})?$`)
)

// parseCalendar reads a day, a time of day or both, and then a zone.
//
// What a wall clock shows is held as a time in UTC until the zone's offset is known.
func parseCalendar(s string, now time.Time) (time.Time, error) {
	s = numericDate(dayAfterPattern().ReplaceAllString(s, "$2 $1"), now)
	if m := basicPattern().FindStringSubmatch(s); m != nil {
		s = fmt.Sprintf("%s-%s-%sT%s:%s:%s%s", m[1], m[2], m[3], m[4], m[5], cmp.Or(m[6], "00"), s[len(m[0]):])
	}
	date, rest := cut(dayPattern(), s)
	clock, zone := cut(clockPattern(), rest)
	if date == nil && clock == nil {
		return time.Time{}, errSyntax
	}
	sinceMidnight, err := timeOfDay(clock)
	if err != nil {
		return time.Time{}, err
	}
	loc, err := location(zone, strings.TrimSpace(strings.TrimSuffix(s, zone)), now)
	if err != nil {
		return time.Time{}, err
	}
	y, m, d := now.In(loc).Date()
	today := time.Date(y, m, d, 0, 0, 0, 0, time.UTC)
	if date == nil {
		return mostRecent(today.Add(sinceMidnight), loc, now)
	}
	midnight, err := dayOf(date, rest, today)
	if err != nil {
		return time.Time{}, err
	}
	if clock == nil { // a day has a start even if the clocks change at midnight
		exact, near := instants(midnight, loc)
		return append(exact, near[len(near)-1])[0], nil
	}
	return only(midnight.Add(sinceMidnight), loc)
}

const monthPattern = `(jan(?:uary)?|feb(?:ruary)?|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug(?:ust)?|sep(?:tember)?|oct(?:ober)?|nov(?:ember)?|dec(?:ember)?)`

var (
	namedDayPattern = lazyregexp.New(`(?i)^(?:` + monthPattern + ` (\d\d?)|(\d\d?) ` + monthPattern + `),?(?: |$)`)
	yearPattern     = lazyregexp.New(`(?:^| )(\d{4}),?(?: |$)`)
)

// numericDate rewrites a date with the name of a month as year-month-day. The year may follow the
// time of day or the zone. It returns other texts unchanged.
func numericDate(s string, now time.Time) string {
	m, rest := cut(namedDayPattern(), s)
	if m == nil {
		return s
	}
	named, _ := time.Parse("Jan", (m[1] + m[4])[:3]) // the pattern has only valid names
	month, dayOfMonth, year := named.Month(), number(m[2]+m[3]), now.Year()
	if y := yearPattern().FindStringSubmatch(rest); y != nil {
		year, rest = number(y[1]), strings.Replace(rest, y[0], " ", 1)
	} else if time.Date(year, month, dayOfMonth, 0, 0, 0, 0, now.Location()).After(now.Add(day)) { // other zones may be a day ahead
		year--
	}
	return strings.TrimSpace(fmt.Sprintf("%04d-%02d-%02d %s", year, month, dayOfMonth, strings.TrimSpace(rest)))
}

// cut returns the submatches of a pattern at the start of s, or nil, and the rest of s.
func cut(p *regexp.Regexp, s string) (m []string, rest string) {
	if m = p.FindStringSubmatch(s); m == nil {
		return nil, s
	}
	return m, s[len(m[0]):]
}

// timeOfDay converts a match of clockPattern to the time since midnight.
func timeOfDay(m []string) (time.Duration, error) {
	switch {
	case m == nil || strings.EqualFold(m[1], "midnight"):
		return 0, nil
	case m[1] != "":
		return 12 * time.Hour, nil
	case m[3] == "" && m[6] == "":
		return 0, errSyntax
	}
	hour, minute, second := number(m[2]), number(m[3]), number(m[4])
	if m[6] != "" {
		if hour < 1 || hour > 12 {
			return 0, errors.New("with am or pm, the hour is from 1 to 12")
		}
		if hour %= 12; strings.EqualFold(m[6], "p") {
			hour += 12
		}
	}
	if hour > 23 || minute > 59 || second > 59 {
		return 0, errors.New("a time of day is from 00:00:00 to 23:59:59")
	}
	return time.Duration(hour*3600+minute*60+second)*time.Second + time.Duration(nanoseconds(m[5])), nil
}

// dayOf converts a match of dayPattern, which rest follows, to the day's midnight.
func dayOf(m []string, rest string, today time.Time) (time.Time, error) {
	var days []time.Time
	add := func(year, month, day string) {
		t := time.Date(number(year), time.Month(number(month)), number(day), 0, 0, 0, 0, time.UTC)
		if int(t.Month()) == number(month) && t.Day() == number(day) && !slices.ContainsFunc(days, t.Equal) {
			days = append(days, t)
		}
	}
	switch {
	case strings.EqualFold(m[1], "today"):
		return today, nil
	case m[1] != "":
		return today.Add(-day), nil
	case m[2] != "":
		add(m[2], m[3], m[4])
	default:
		add(m[7], m[5], m[6])
		add(m[7], m[6], m[5])
	}
	switch len(days) {
	case 0:
		return time.Time{}, errors.New("there is no such day; a date is written year-month-day")
	case 1:
		return days[0], nil
	}
	e := &AmbiguousError{Why: "the day or the month may come first"}
	for _, d := range days {
		e.Choices = append(e.Choices, strings.TrimSpace(d.Format(time.DateOnly)+" "+rest))
	}
	return time.Time{}, e
}

// abbreviations lists the places that use a zone abbreviation. Several stand for different
// offsets, and people use most of them all year, so none is accepted.
var abbreviations = []struct{ names, places string }{
	{"CST CDT CT", "America/Chicago Asia/Shanghai America/Havana"},
	{"EST EDT ET", "America/New_York Australia/Sydney"},
	{"MST MDT MT", "America/Denver America/Phoenix"},
	{"PST PDT PT", "America/Los_Angeles Asia/Manila"},
	{"IST", "Asia/Kolkata Europe/Dublin Asia/Jerusalem"},
	{"BST", "Europe/London Asia/Dhaka"},
	{"AST ADT", "America/Halifax Asia/Riyadh"},
	{"CET CEST", "Europe/Berlin +01:00 +02:00"},
	{"EET EEST", "Europe/Athens +02:00 +03:00"},
	{"AEST AEDT", "Australia/Sydney Australia/Brisbane"},
	{"JST", "Asia/Tokyo"},
}

// location returns the zone with the given name, which follows the text before.
func location(name, before string, now time.Time) (*time.Location, error) {
	upper := strings.ToUpper(name)
	switch {
	case name == "":
		return now.Location(), nil
	case upper == "Z" || upper == "UTC" || upper == "GMT":
		return time.UTC, nil
	case strings.Contains(name, "/"):
		if loc, err := time.LoadLocation(name); err == nil {
			return loc, nil
		}
	}
	if m := offsetPattern().FindStringSubmatch(name); m != nil {
		if number(m[2]) > 14 || number(m[3]) > 59 {
			return nil, errors.New("a zone's offset is from -14:00 to +14:00")
		}
		return time.FixedZone("", number(m[1]+"1")*(number(m[2])*3600+number(m[3])*60)), nil
	}
	then, _ := parseCalendar(before, now)
	for _, t := range []time.Time{now, then.In(now.Location())} {
		if own, offset := t.Zone(); own == upper { // as this machine prints it
			return time.FixedZone(own, offset), nil
		}
	}
	for _, a := range abbreviations {
		if slices.Contains(strings.Fields(a.names), upper) {
			e := &AmbiguousError{Why: "an abbreviation does not identify a time zone"}
			for place := range strings.FieldsSeq(a.places) {
				e.Choices = append(e.Choices, before+" "+place)
			}
			return nil, e
		}
	}
	return nil, fmt.Errorf("unknown time zone %q: write one like UTC, +02:00 or Europe/Berlin", name)
}

// instants returns the times at which the clocks in loc show wall: none if a change of the offset
// skips it, and two if one repeats it. Near has wall at each offset around that day. Both are in
// ascending order.
func instants(wall time.Time, loc *time.Location) (exact, near []time.Time) {
	for _, around := range []time.Duration{-day, day} {
		_, offset := wall.Add(around).In(loc).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(time.FixedZone("", offset))
		if slices.ContainsFunc(near, t.Equal) {
			continue
		}
		near = append(near, t)
		if _, actual := t.In(loc).Zone(); actual == offset {
			exact = append(exact, t)
		}
	}
	slices.SortFunc(exact, time.Time.Compare)
	slices.SortFunc(near, time.Time.Compare)
	return exact, near
}

// only returns the one time at which the clocks in loc show wall.
func only(wall time.Time, loc *time.Location) (time.Time, error) {
	exact, near := instants(wall, loc)
	if len(exact) == 1 {
		return exact[0], nil
	}
	e := &AmbiguousError{Why: "the clocks changed, and showed that time twice"}
	if len(exact) == 0 {
		e.Why = "the clocks changed, and skipped that time"
	}
	for _, t := range near {
		e.Choices = append(e.Choices, t.Format(time.RFC3339Nano))
	}
	return time.Time{}, e
}

// mostRecent returns the last time, up to now, at which the clocks in loc showed the time of day
// of wall, which is today.
func mostRecent(wall time.Time, loc *time.Location, now time.Time) (time.Time, error) {
	exact, near := instants(wall, loc)
	switch {
	case append(exact, near...)[0].After(now):
		return only(wall.Add(-day), loc)
	case len(exact) == 2 && exact[1].After(now): // it has not been repeated yet
		return exact[0], nil
	}
	return only(wall, loc)
}
