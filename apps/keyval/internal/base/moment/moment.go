package moment

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

// Examples lists typical spellings, for help texts and errors.
const Examples = "15m, 03:12, 'yesterday 17:00', 2026-12-23T03:10, '03:12 UTC' or Unix seconds"

// AmbiguousError reports a text that can mean several times.
type AmbiguousError struct {
	Text    string
	Why     string
	Choices []string // spellings that are not ambiguous
}

func (e *AmbiguousError) Error() string {
	quoted := make([]string, len(e.Choices))
	for i, c := range e.Choices {
		if quoted[i] = c; strings.Contains(c, " ") {
			quoted[i] = "'" + c + "'"
		}
	}
	return fmt.Sprintf("%q is ambiguous: %s; write %s", e.Text, e.Why, strings.Join(quoted, " or "))
}

// Format returns t to the second, with the offset of its location. [Parse] accepts the result.
func Format(t time.Time) string { return t.Format("2006-01-02T15:04:05-07:00") }

// maxText is longer than any valid spelling.
const maxText = 160

// errSyntax reports a text that resembles no spelling.
var errSyntax = errors.New("write it like " + Examples)

// Parse returns the time that text names, in the location of now. It accepts:
//
//	now
//	15m, 2h30m, 3d, 1w, 2 hours ago   that long before now; a day has 24 hours
//	03:12, 03:12:05, 5pm, noon        the most recent such time
//	today 9:00, yesterday 17:00       without a time, the start of the day
//	2026-12-23, 2026-12-23T03:10      also with a space, and in ISO 8601's basic format
//	Dec 23 03:10:05, 23 Dec 2026      as date, git and logs print it; without a year, the latest such day
//	1797995520, @1797995520.25        Unix seconds, or milliseconds, microseconds or nanoseconds
//	now-6h, I1223 03:10:05.123456     as Grafana, Kubernetes, nginx, systemctl and browsers print it
//
// A date or a time of day may end with a zone: Z, UTC, +02:00 or Europe/Berlin. The default is the
// location of now. The result may be in the future. An ambiguous text is an [*AmbiguousError].
func Parse(text string, now time.Time) (time.Time, error) {
	if len(text) > maxText {
		return time.Time{}, fmt.Errorf("%.20q... is not a time: %w", text, errSyntax)
	}
	t, err := parse(respell(strings.Join(strings.Fields(text), " ")), now)
	if ambiguous := (*AmbiguousError)(nil); errors.As(err, &ambiguous) {
		ambiguous.Text = text
		return time.Time{}, ambiguous
	}
	if err == nil && (t.Unix() < 0 || t.Unix() > maxSeconds) {
		err = errors.New("it is not between the years 1970 and 9998")
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("%q is not a time: %w", text, err)
	}
	return t.In(now.Location()), nil
}

var (
	numberPattern = lazyregexp.New(`^(@?)(\d+)(?:\.(\d+))?$`)
	agoPattern    = lazyregexp.New(`^-?((?:\d+(?:\.\d+)? ?[A-Za-z]+ ?)+?)(?i: ?ago)?$`)
	termPattern   = lazyregexp.New(`(\d+(?:\.\d+)?) ?([A-Za-z]+)`)
)

func parse(s string, now time.Time) (time.Time, error) {
	if strings.EqualFold(s, "now") {
		return now, nil
	}
	if m := numberPattern().FindStringSubmatch(s); m != nil {
		return parseUnix(m[1] != "", m[2], m[3])
	}
	if m := agoPattern().FindStringSubmatch(s); m != nil {
		if ago, err := parseAgo(m[1]); !errors.Is(err, errSyntax) { // 5pm also looks like a duration
			return now.Add(-ago), err
		}
	}
	return parseCalendar(s, now)
}

// maxSeconds is the end of the year 9998, so that a year has four digits in every zone.
const maxSeconds = 253370764799

// parseUnix reads a number as Unix time. Its length tells the unit: the present has 10 digits in
// seconds. Only an explicit number, which has an @, may have another length.
func parseUnix(explicit bool, whole, fraction string) (time.Time, error) {
	switch n := len(whole); {
	case n == 13 || n == 16 || n == 19:
		whole, fraction = whole[:10], whole[10:]+fraction
	case n != 10 && !explicit:
		return time.Time{}, bareNumber(whole, fraction)
	}
	seconds, err := strconv.ParseInt(whole, 10, 64)
	if err != nil || seconds > maxSeconds {
		return time.Time{}, errors.New("it is too large for Unix seconds")
	}
	return time.Unix(seconds, int64(nanoseconds(fraction))), nil
}

// nanoseconds converts the digits after a decimal point.
func nanoseconds(fraction string) int { return number((fraction + "000000000")[:9]) }

// number converts a few digits that a pattern has matched. No digits are 0.
func number(digits string) int {
	n, _ := strconv.Atoi(digits)
	return n
}

// bareNumber explains a number that is no Unix time of this era.
func bareNumber(whole, fraction string) error {
	e := &AmbiguousError{Why: "a bare number may be a revision, a duration or a time"}
	for _, l := range [][2]string{{"20060102", time.DateOnly}, {"200601021504", "2006-01-02T15:04"}, {"20060102150405", "2006-01-02T15:04:05"}} {
		if t, err := time.Parse(l[0], whole); err == nil && t.Year() > 1970 && t.Year() < 9999 {
			e.Choices = append(e.Choices, t.Format(l[1]))
		}
	}
	n := strings.TrimSuffix(whole+"."+fraction, ".")
	switch {
	case len(whole) <= 5:
		e.Choices = append(e.Choices, n+"s", n+"m", n+"h")
		if len(whole) <= 2 && fraction == "" && number(whole) < 24 {
			e.Choices = append(e.Choices, whole+":00")
		}
	case len(whole) <= 11:
		e.Choices = append(e.Choices, "@"+n)
	case e.Choices == nil:
		return errors.New("a Unix time has 10 digits in seconds, and 13 in milliseconds")
	}
	return e
}

// parseAgo adds up the terms of a duration.
func parseAgo(s string) (time.Duration, error) {
	var sum float64
	for _, m := range termPattern().FindAllStringSubmatch(s, -1) {
		n, _ := strconv.ParseFloat(m[1], 64) // at most maxText digits
		days := func(each float64) string { return strconv.FormatFloat(n*each, 'f', -1, 64) + "d" }
		name := strings.ToLower(m[2])
		if len(name) > 2 {
			name = strings.TrimSuffix(name, "s")
		}
		switch {
		case m[2] == "M":
			return 0, &AmbiguousError{Why: "M may be minutes or months", Choices: []string{m[1] + "m", days(30)}}
		case name == "mo" || name == "month":
			return 0, &AmbiguousError{Why: "months differ in length", Choices: []string{days(30), days(31)}}
		case name == "y" || name == "yr" || name == "year":
			return 0, &AmbiguousError{Why: "years differ in length", Choices: []string{days(365), days(366)}}
		case units[name] == 0:
			return 0, errSyntax
		}
		sum += n * float64(units[name])
	}
	if sum >= math.MaxInt64 {
		return 0, errors.New("it is too long ago")
	}
	return time.Duration(math.Round(sum)), nil
}

const day = 24 * time.Hour

var units = map[string]time.Duration{
	"ms": time.Millisecond,
	"s":  time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour,
	"d": day, "day": day,
	"w": 7 * day, "week": 7 * day,
}
