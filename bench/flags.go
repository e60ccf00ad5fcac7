package bench

import (
	"flag"
	"fmt"
	"maps"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/logstore"
)

// flagSet returns the set for this package's flags. They are defined on import, because go test parses
// its flags before it calls a benchmark.
func flagSet() *flag.FlagSet {
	if !testing.Testing() {
		return new(flag.FlagSet) // leave the flags of other programs alone
	}
	return flag.CommandLine
}

// storeFlags are the values of -bench.store.
var storeFlags = func() *[]string {
	var values []string
	flagSet().Func("bench.store", "also measure a log store with `name:settings`, as in -log-store; may be repeated", func(s string) error {
		values = append(values, s)
		return nil
	})
	return &values
}()

// addSettings adds a store for each value of -bench.store, with that value as its name.
func addSettings(stores map[string]logstore.Opener, values []string) error {
	for _, value := range values {
		name, settings, _ := strings.Cut(value, ":")
		open := stores[name]
		if open == nil || settings == "" {
			return fmt.Errorf("-bench.store=%s: want a store and its settings, such as wal:segment=64MiB; the stores are %s",
				value, strings.Join(slices.Sorted(maps.Keys(stores)), ", "))
		}
		stores[value] = func(dir string, o logstore.Options) (logstore.Store, error) {
			o.Arg = settings
			return open(dir, o)
		}
	}
	return nil
}

// testFlag returns the value of one of go test's flags, which package testing does not export.
func testFlag(name string) string {
	if f := flag.Lookup("test." + name); f != nil {
		return f.Value.String()
	}
	return ""
}

// benchtime returns the duration or the count that -benchtime gives. The other is zero.
func benchtime() (time.Duration, int) {
	value := testFlag("benchtime")
	d, _ := time.ParseDuration(value)
	n, _ := strconv.Atoi(strings.TrimSuffix(value, "x"))
	return d, n
}

// repetitions returns how often -count and -cpu run each benchmark.
func repetitions() int {
	count, _ := strconv.Atoi(testFlag("count"))
	return max(count, 1) * len(strings.Split(testFlag("cpu"), ","))
}

// useFirstCPUs applies the first value of -cpu. Package testing does so only after the first run of b.Loop.
func useFirstCPUs() {
	first, _, _ := strings.Cut(testFlag("cpu"), ",")
	n, _ := strconv.Atoi(first)
	runtime.GOMAXPROCS(n) // 0 changes nothing
}

// selected reports whether -bench and -skip let the benchmark with that full name run.
func selected(name string) bool {
	skip := testFlag("skip")
	return matches(testFlag("bench"), name) && (skip == "" || !matches(skip, name))
}

// matches reports whether name matches a pattern of go test: one of several alternatives, each of
// which has a regular expression for the levels of the name.
func matches(pattern, name string) bool {
	levels := strings.Split(name, "/")
	for _, alternative := range splitPattern(pattern, '|') {
		expressions := splitPattern(alternative, '/')
		all := len(expressions) <= len(levels)
		for i := 0; all && i < len(expressions); i++ {
			all, _ = regexp.MatchString(expressions[i], levels[i]) // go test has checked the syntax
		}
		if all {
			return true
		}
	}
	return false
}

// splitPattern splits pattern at each separator that is not escaped, in brackets or in parentheses.
func splitPattern(pattern string, separator byte) (parts []string) {
	start, depth, inBrackets := 0, 0, false
	for i := 0; i < len(pattern); i++ {
		switch c := pattern[i]; {
		case c == '\\':
			i++
		case inBrackets || c == '[':
			inBrackets = c != ']'
		case c == '(':
			depth++
		case c == ')':
			depth--
		case c == separator && depth == 0:
			parts, start = append(parts, pattern[start:i]), i+1
		}
	}
	return append(parts, pattern[start:])
}
