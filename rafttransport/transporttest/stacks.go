package transporttest

import (
	"bytes"
	"context"
	"runtime/pprof"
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
