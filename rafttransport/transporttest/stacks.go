package transporttest

import (
	"bytes"
	"context"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

// family is the set of goroutines started, directly or indirectly, by one function.
// Checks run in parallel, so the total goroutine count says nothing about any one of
// them.
type family struct{ label string }

// families numbers them.
var families atomic.Uint64

// track calls do and returns the family of goroutines it starts.
func track(do func()) family {
	const key = "transporttest"
	name := strconv.FormatUint(families.Add(1), 10)
	pprof.Do(context.Background(), pprof.Labels(key, name), func(context.Context) { do() })
	return family{strconv.Quote(key) + ":" + strconv.Quote(name)}
}

// stacks returns the stacks of the family's goroutines, or "" if none is left.
func (f family) stacks() string {
	var all bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&all, 1); err != nil {
		return err.Error()
	}
	var own []string
	for group := range strings.SplitSeq(all.String(), "\n\n") {
		if strings.Contains(group, f.label) {
			own = append(own, group)
		}
	}
	return strings.Join(own, "\n\n")
}

const kitPath = "keyval/rafttransport/transporttest."

// inside finds the transport function that goroutines are in, given their stacks: the
// innermost one that belongs to neither Go nor the kit, preferring goroutines where the
// kit is waiting. It returns "" if there is none.
func inside(stacks string) string {
	goroutines := strings.Split(stacks, "\n\n")
	slices.SortStableFunc(goroutines, func(a, b string) int { return strings.Count(b, kitPath) - strings.Count(a, kitPath) })
	for line := range strings.SplitSeq(strings.Join(goroutines, "\n"), "\n") {
		if name := calledIn(line); name != "" {
			return ", in " + name
		}
	}
	return ""
}

// calledIn returns the function that a line of a stack names, if it is the transport's.
// Goroutine profiles have "#	0x47f1	name+0x21	file:line", and panics "name(arguments)".
func calledIn(line string) string {
	var name string
	if profiled, ok := strings.CutPrefix(line, "#\t0x"); ok {
		_, name, _ = strings.Cut(profiled, "\t")
		name, _, _ = strings.Cut(name, "+0x")
	} else if end := strings.LastIndex(line, "("); end > 0 && !strings.HasPrefix(line, "\t") && !strings.HasPrefix(line, "created by") {
		name = line[:end]
	}
	host, path, _ := strings.Cut(strings.TrimSpace(name), "/")
	ofGo := path == "" && !strings.HasPrefix(host, "main.") || path != "" && !strings.Contains(host, ".")
	if ofGo || strings.Contains(name, kitPath) || strings.HasPrefix(name, "main.main") {
		return ""
	}
	return strings.TrimSpace(name)
}

// exitReason summarizes why a process ended, given its output.
func exitReason(output string) string {
	for line := range strings.SplitSeq(output, "\n") {
		switch {
		case strings.HasPrefix(line, "[signal "):
			what, _, _ := strings.Cut(strings.TrimPrefix(line, "[signal "), " code=")
			return what + inside(output)
		case strings.HasPrefix(line, "panic: "), strings.HasPrefix(line, "fatal error: ") && !strings.Contains(output, "[signal "):
			return line + inside(output)
		}
	}
	if said := firstLine(output); said != "" {
		return said
	}
	return "without a word"
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	return line
}
