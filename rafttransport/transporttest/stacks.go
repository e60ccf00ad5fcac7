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

// family is a set of goroutines: those that were started by one function, by
// those that it started, and so on. Checks run in parallel, so how many
// goroutines there are in all says nothing about one of them.
type family struct{ label string }

// families numbers them.
var families atomic.Uint64

// track calls do and returns the family that it founds.
func track(do func()) family {
	const key = "transporttest"
	name := strconv.FormatUint(families.Add(1), 10)
	pprof.Do(context.Background(), pprof.Labels(key, name), func(context.Context) { do() })
	return family{strconv.Quote(key) + ":" + strconv.Quote(name)}
}

// stacks says where the goroutines of the family are; empty if none is left.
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

// inside says which function of the transport goroutines are in, by their stacks: the
// innermost that is neither Go's nor the kit's, where the kit waits for it if it does. It is empty when there is none.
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

// lastWords says in one line why a process ended that wrote this.
func lastWords(output string) string {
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
