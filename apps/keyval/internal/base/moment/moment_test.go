package moment_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/moment"
)

// in formats a time as RFC 3339 in the given location.
func in(tb testing.TB, place, text string) time.Time {
	tb.Helper()
	loc, err := time.LoadLocation(place)
	if err != nil {
		tb.Fatal(err)
	}
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		tb.Fatal(err)
	}
	return at.In(loc)
}

const tenInBerlin = "2026-12-23T10:00:00+01:00"

var valid = map[string]string{
	"now":                            tenInBerlin,
	" NOW\n":                         tenInBerlin,
	"03:12":                          "2026-12-23T03:12:00+01:00",
	"10:00":                          tenInBerlin,
	"10:01":                          "2026-12-22T10:01:00+01:00",
	"3:12:05.25":                     "2026-12-23T03:12:05.25+01:00",
	"5pm":                            "2026-12-22T17:00:00+01:00",
	"9:30 AM":                        "2026-12-23T09:30:00+01:00",
	"12am":                           "2026-12-23T00:00:00+01:00",
	"12pm":                           "2026-12-22T12:00:00+01:00",
	"noon":                           "2026-12-22T12:00:00+01:00",
	"yesterday":                      "2026-12-22T00:00:00+01:00",
	"yesterday 17:00":                "2026-12-22T17:00:00+01:00",
	"Yesterday at 5pm":               "2026-12-22T17:00:00+01:00",
	"5pm yesterday":                  "2026-12-22T17:00:00+01:00",
	"today 9:00":                     "2026-12-23T09:00:00+01:00",
	"today 23:00":                    "2026-12-23T23:00:00+01:00",
	"today 9:00 Pacific/Honolulu":    "2026-12-22T09:00:00-10:00",
	"2026-12-23":                     "2026-12-23T00:00:00+01:00",
	"2026-07-01 UTC":                 "2026-07-01T00:00:00Z",
	"2026-07-01T03:10":               "2026-07-01T03:10:00+02:00",
	"2026-12-23 03:10":               "2026-12-23T03:10:00+01:00",
	"2026/12/23 03:10":               "2026-12-23T03:10:00+01:00",
	"23.12.2026 03:10":               "2026-12-23T03:10:00+01:00",
	"12/23/2026":                     "2026-12-23T00:00:00+01:00",
	"04/04/2026":                     "2026-04-04T00:00:00+02:00",
	"2026-12-23T03:10:05,5Z":         "2026-12-23T03:10:05.5Z",
	"2026-12-23T03:10-0330":          "2026-12-23T03:10:00-03:30",
	"20261223T031005Z":               "2026-12-23T03:10:05Z",
	"2026-12-23 03:10:00 -0600 CST":  "2026-12-23T03:10:00-06:00",
	"03:12 UTC":                      "2026-12-23T03:12:00Z",
	"09:30 utc":                      "2026-12-22T09:30:00Z",
	"03:12 +02:00":                   "2026-12-23T03:12:00+02:00",
	"03:12 UTC-5":                    "2026-12-23T03:12:00-05:00",
	"03:12 Asia/Kolkata":             "2026-12-23T03:12:00+05:30",
	"03:12 America/New_York":         "2026-12-23T03:12:00-05:00",
	"Wed 2026-07-22 03:10:05 CEST":   "2026-07-22T03:10:05+02:00",
	"03:12 CET":                      "2026-12-23T03:12:00+01:00",
	"2026-09-06 America/Santiago":    "2026-09-06T01:00:00-03:00", // that day had no midnight
	"Dec 23 03:10:05":                "2026-12-23T03:10:05+01:00",
	"dec 31":                         "2025-12-31T00:00:00+01:00",
	"July 1, 2026 5pm":               "2026-07-01T17:00:00+02:00",
	"Wed Dec  2 03:10:05 UTC 2026":   "2026-12-02T03:10:05Z",
	"Wed Dec 23 03:10:05 2026 -0600": "2026-12-23T03:10:05-06:00",
	"Wed, 23 Dec 2026 03:10:05 GMT":  "2026-12-23T03:10:05Z",
	"1797995520":                     "2026-12-23T03:12:00Z",
	"1797995520.25":                  "2026-12-23T03:12:00.25Z",
	"1797995520250":                  "2026-12-23T03:12:00.25Z",
	"@1797995520250000":              "2026-12-23T03:12:00.25Z",
	"@60":                            "1970-01-01T00:01:00Z",
	"15m":                            "2026-12-23T09:45:00+01:00",
	"-15m":                           "2026-12-23T09:45:00+01:00",
	"1.5h":                           "2026-12-23T08:30:00+01:00",
	"2h30m":                          "2026-12-23T07:30:00+01:00",
	"2h ago":                         "2026-12-23T08:00:00+01:00",
	"1 day 2 hours ago":              "2026-12-22T08:00:00+01:00",
	"3d":                             "2026-12-20T10:00:00+01:00",
	"1w":                             "2026-12-16T10:00:00+01:00",
}

func TestParse(t *testing.T) {
	now := in(t, "Europe/Berlin", tenInBerlin)
	for text, want := range valid {
		if got, err := moment.Parse(text, now); err != nil || !got.Equal(in(t, "UTC", want)) || got.Location() != now.Location() {
			t.Errorf("Parse(%q) = %v, %v; want %s in Berlin", text, got, err, want)
		}
	}
}

func TestPastedTimes(t *testing.T) {
	now := in(t, "Europe/Berlin", tenInBerlin)
	for want, texts := range map[string][]string{
		"2026-12-23T03:10:05Z": {
			"23/Dec/2026:03:10:05 +0000", "[22/Dec/2026:22:10:05 -0500]", "2026/12/23 04:10:05", `"2026-12-23T03:10:05Z"`,
			"Wed 2026-12-23 03:10:05 UTC", "since Wed 2026-12-23 04:10:05 CET; 5h 49min ago", "Wed 2026-12-23 06:10:05 +03",
			"Wed Dec 23 2026 04:10:05 GMT+0100 (Central European Standard Time)",
			"Wed Dec 23 2026 06:10:05 GMT+0300 (Москва, стандартное время)",
			"12/23/2026, 4:10:05\u202fAM", "23.12.2026, 04:10:05", "Wednesday, December 23, 2026 at 4:10:05 AM",
		},
		"2026-12-23T03:10:05.123456Z": {"I1223 04:10:05.123456", "E1223 03:10:05.123456 UTC", "[Wed Dec 23 04:10:05.123456 2026]"},
		"2025-12-31T02:00:00Z":        {"W1231 03:00:00.000000"},
		"2026-12-23T03:00:00Z":        {"now-6h", "now - 360m", "now-5h-60m"},
	} {
		for _, text := range texts {
			if got, err := moment.Parse(text, now); err != nil || !got.Equal(in(t, "UTC", want)) {
				t.Errorf("Parse(%q) = %v, %v; want %s", text, got, err, want)
			}
		}
	}
	for _, text := range []string{"now-1M", "now-1d/d", "now-", "now-5pm", "Monday 03:10", "I1323 03:10:05", "31/Feb/2026:03:10:05 +0000", "03:10 (CST)"} {
		if got, err := moment.Parse(text, now); err == nil {
			t.Errorf("Parse(%q) = %v, want an error", text, got)
		}
	}
}

func TestFormat(t *testing.T) {
	const want = "2026-12-23T14:30:00+05:30"
	if got := moment.Format(in(t, "Asia/Kolkata", "2026-12-23T09:00:00.9Z")); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAmbiguousTimesAreNotGuessed(t *testing.T) {
	now := in(t, "Europe/Berlin", tenInBerlin)
	for text, want := range map[string][]string{
		"03/04/2026":       {"2026-03-04", "2026-04-03"},
		"03.04.2026 5pm":   {"2026-03-04 5pm", "2026-04-03 5pm"},
		"2026-10-25 02:30": {"2026-10-25T02:30:00+02:00", "2026-10-25T02:30:00+01:00"},
		"2026-03-29 02:30": {"2026-03-29T02:30:00+02:00", "2026-03-29T02:30:00+01:00"},
		"03:12 CST":        {"03:12 America/Chicago", "03:12 Asia/Shanghai", "03:12 America/Havana"},
		"15":               {"15s", "15m", "15h", "15:00"},
		"4711":             {"4711s", "4711m", "4711h"},
		"20261223":         {"2026-12-23", "@20261223"},
		"202612230310":     {"2026-12-23T03:10"},
		"2M":               {"2m", "60d"},
		"1 month ago":      {"30d", "31d"},
	} {
		_, err := moment.Parse(text, now)
		if e := (*moment.AmbiguousError)(nil); !errors.As(err, &e) || !slices.Equal(e.Choices, want) {
			t.Errorf("Parse(%q): %v; want the choices %q", text, err, want)
		}
		for _, choice := range want {
			if _, err := moment.Parse(choice, now); err != nil {
				t.Errorf("a choice for %q: %v", text, err)
			}
		}
	}
}

func TestTimeOfDayAroundAClockChange(t *testing.T) {
	for _, c := range []struct{ now, want string }{ // an empty want means ambiguous
		{"2026-10-25T02:10:00+02:00", "2026-10-24T02:30:00+02:00"},
		{"2026-10-25T02:10:00+01:00", "2026-10-25T02:30:00+02:00"},
		{"2026-10-25T09:00:00+01:00", ""},
		{"2026-10-26T01:00:00+01:00", ""},
		{"2026-10-26T03:00:00+01:00", "2026-10-26T02:30:00+01:00"},
		{"2026-03-29T01:00:00+01:00", "2026-03-28T02:30:00+01:00"},
		{"2026-03-29T09:00:00+02:00", ""},
	} {
		got, err := moment.Parse("02:30", in(t, "Europe/Berlin", c.now))
		if c.want == "" && !errors.As(err, new(*moment.AmbiguousError)) || c.want != "" && !got.Equal(in(t, "UTC", c.want)) {
			t.Errorf("02:30 at %s = %v, %v; want %q", c.now, got, err, c.want)
		}
	}
}

func TestInvalidTimes(t *testing.T) {
	for text, want := range map[string]string{
		"":                        "write it like 15m",
		"soon":                    "write it like 15m",
		"5 parsecs":               "write it like 15m",
		"25:00":                   "from 00:00:00 to 23:59:59",
		"13pm":                    "from 1 to 12",
		"2026-02-30":              "no such day",
		"03:12 Mars/Olympus":      `unknown time zone "Mars/Olympus"`,
		"03:12 +25:00":            "from -14:00 to +14:00",
		"1969-12-30":              "between the years",
		"99999999w":               "too long ago",
		"@99999999999999999999":   "too large",
		"179799552025":            "13 in milliseconds",
		"\x1b[2J":                 `"\x1b[2J"`,
		strings.Repeat("1h", 100): `"1h1h1h1h1h1h1h1h1h1h"...`,
	} {
		if got, err := moment.Parse(text, in(t, "UTC", tenInBerlin)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) = %v, %v; want an error with %q", text, got, err, want)
		}
	}
}

// FuzzParse checks that every result can be printed and parsed again, and that errors are safe
// for a terminal.
func FuzzParse(f *testing.F) {
	for text := range valid {
		f.Add(text)
	}
	f.Add("03/04/2026 03:12 CST")
	now := in(f, "Europe/Berlin", tenInBerlin)
	f.Fuzz(func(t *testing.T, text string) {
		got, err := moment.Parse(text, now)
		if err != nil {
			if strings.ContainsFunc(err.Error(), func(r rune) bool { return r < ' ' }) {
				t.Fatalf("Parse(%q): the error %q has a control character", text, err)
			}
			return
		}
		printed := got.Format(time.RFC3339Nano)
		if again, err := moment.Parse(printed, now); err != nil || !again.Equal(got) {
			t.Fatalf("Parse(%q) = %s, which parses as %v, %v", text, printed, again, err)
		}
	})
}
