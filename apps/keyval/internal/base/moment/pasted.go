package moment

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

// pasted rewrites the spellings of other programs, in this order, to those that parse knows.
var pasted = []struct {
	pattern func() *regexp.Regexp
	rewrite string
}{
	// Logs put a time in brackets or quotes.
	{lazyregexp.New(`^\[(.*)\]$|^"(.*)"$`), "$1$2"},
	// nginx and Apache: 23/Dec/2026:03:10:05 +0000
	{lazyregexp.New(`(?i)^(\d\d?)/` + monthPattern + `/(\d{4})[: ]`), "$1 $2 $3 "},
	// systemctl status: since Wed 2026-12-23 03:10:05 UTC; 2h 3min ago
	{lazyregexp.New(`(?i)^(?:since )?(.*?)(?:; [\w ]+ ago)?$`), "$1"},
	// The day of the week says nothing that a date after it does not.
	{lazyregexp.New(`(?i)^(?:mon|tues?|wed(?:nes)?|thu(?:rs)?|fri|sat(?:ur)?|sun)(?:day)?,? (\d+[-/.]\d+[-/.]\d|\d\d? ` + monthPattern + `|` + monthPattern + ` \d)`), "$1"},
	// JavaScript: Wed Dec 23 2026 03:10:05 GMT+0100 (Central European Standard Time)
	{lazyregexp.New(`([-+]\d\d:?\d\d) \(.*\)$`), "$1"},
}

var (
	// klogPattern matches the severity, month and day in the logs of Kubernetes: I1223 03:10:05.123456
	klogPattern = lazyregexp.New(`^[IWEF](0[1-9]|1[0-2])(\d\d)( \d\d:)`)
	// grafanaPattern matches a time before now: now-6h, now-1d-12h
	grafanaPattern = lazyregexp.New(`^now((?: ?- ?\d+[smhdwMy])+)$`)
)

// respell rewrites a time that was copied from another program. It returns other texts unchanged.
func respell(s string) string {
	for _, p := range pasted {
		s = p.pattern().ReplaceAllString(s, p.rewrite)
	}
	if m, rest := cut(klogPattern(), s); m != nil {
		return fmt.Sprint(time.Month(number(m[1])), " ", m[2], m[3], rest)
	}
	if m := grafanaPattern().FindStringSubmatch(s); m != nil {
		return strings.NewReplacer("-", "", " ", "").Replace(m[1])
	}
	return s
}
