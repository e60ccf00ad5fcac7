package check

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// cell is the state of one key.
type cell struct {
	found bool
	value string
}

func cellOf(i Item) cell { return cell{!i.Deleted, i.Value} }

func (c cell) String() string {
	if !c.found {
		return "nothing"
	}
	return c.value
}

// call is a call on one key.
type call struct {
	expect, write *cell
	read          *cell
	known, failed bool
}

var register = porcupine.Model{
	Init: func() any { return cell{} },
	Step: func(state, input, _ any) (bool, any) {
		now, c := state.(cell), input.(call)
		if c.read != nil && *c.read != now {
			return false, now
		}
		if c.write == nil {
			return true, now
		}
		holds := c.expect == nil || *c.expect == now
		if c.known && holds == c.failed {
			return false, now
		}
		if holds {
			now = *c.write
		}
		return true, now
	},
	DescribeOperation: func(input, _ any) string {
		c := input.(call)
		s := ""
		if c.read != nil {
			s = fmt.Sprintf("read %v", *c.read)
		}
		if c.write != nil {
			s += fmt.Sprintf("write %v", *c.write)
		}
		if c.expect != nil {
			s += fmt.Sprintf(" if %v", *c.expect)
		}
		switch {
		case !c.known:
			s += ": unknown"
		case c.failed:
			s += ": comparison failed"
		}
		return s
	},
	DescribeState: func(state any) string { return state.(cell).String() },
}

// checkRegisters checks that the calls on each key, taken alone, are linearizable.
func (h *History) checkRegisters(v *Verdict, patience time.Duration) {
	histories := h.registers()
	for _, key := range slices.Sorted(maps.Keys(histories)) {
		switch porcupine.CheckOperationsTimeout(register, histories[key], patience) {
		case porcupine.Illegal:
			v.addFor(key, Linearizable, "no order of the %d calls on %s explains their answers", len(histories[key]), key)
		case porcupine.Unknown:
			v.Undecided = append(v.Undecided, key)
		}
	}
}

// Visualize writes an HTML page that shows the calls on a key and their longest partial
// linearization.
func (h *History) Visualize(w io.Writer, key string, patience time.Duration) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, info := porcupine.CheckOperationsVerbose(register, h.registers()[key], patience)
	return porcupine.Visualize(register, info, w)
}

// registers returns the single-key calls, grouped by key.
func (h *History) registers() map[string][]porcupine.Operation {
	var deletions []*Op // range deletions
	for i := range h.Ops {
		if o := &h.Ops[i]; o.Prefix != "" && o.writes() {
			deletions = append(deletions, o)
		}
	}
	found := make(map[string][]porcupine.Operation)
	clients := make(map[string]int)
	others := make(map[string]bool) // keys that are written together with others
	for _, o := range h.Ops {
		if o.Failed && len(o.Expect) == 0 {
			continue // failed on a condition that is not recorded
		}
		key, c, ok := o.onOneKey()
		if !ok {
			for _, i := range o.Writes {
				others[i.Key] = true
			}
			continue
		}
		if outlasts(&o, key, deletions) {
			if !o.writes() {
				continue
			}
			o.Outcome, c.known = Unknown, false
		}
		id, ok := clients[o.Client]
		if !ok {
			id = len(clients)
			clients[o.Client] = id
		}
		end := o.Return
		if o.Outcome == Unknown {
			end = Never
		}
		found[key] = append(found[key], porcupine.Operation{ClientId: id, Input: c, Call: int64(o.Call), Return: int64(end)})
	}
	maps.DeleteFunc(found, func(key string, _ []porcupine.Operation) bool { return others[key] })
	for key, calls := range found {
		found[key] = withoutUnseen(calls)
	}
	return found
}

// outlasts reports whether o was still in flight when a range deletion may have removed
// its key. The search ignores what o did after that.
func outlasts(o *Op, key string, deletions []*Op) bool {
	return slices.ContainsFunc(deletions, func(d *Op) bool {
		return strings.HasPrefix(key, d.Prefix) && (o.Outcome == Unknown || o.Return > d.Call)
	})
}

// onOneKey converts o to a single-key call, if it is one and constrains the order.
func (o *Op) onOneKey() (key string, c call, ok bool) {
	if o.Outcome == Refused || o.Prefix != "" || len(o.Writes)+len(o.Reads) != 1 || len(o.Expect) > 1 {
		return "", c, false
	}
	c = call{known: o.Outcome == Done, failed: o.Failed}
	cellAt := func(i Item) *cell {
		at := cellOf(i)
		return &at
	}
	if !o.writes() {
		c.read = cellAt(o.Reads[0])
		return o.Reads[0].Key, c, o.Current && o.Outcome == Done
	}
	if len(o.Expect) == 1 {
		if o.Expect[0].Key != o.Writes[0].Key {
			return "", c, false
		}
		c.expect = cellAt(o.Expect[0])
	}
	c.write = cellAt(o.Writes[0])
	return o.Writes[0].Key, c, !o.Writes[0].Leased
}

// withoutUnseen drops writes with an unknown outcome whose value was never observed.
// Unless a condition failed, the history is just as valid without them, and each one
// doubles the search space.
func withoutUnseen(calls []porcupine.Operation) []porcupine.Operation {
	observed := make(map[string]bool)
	for _, o := range calls {
		c := o.Input.(call)
		if c.known && c.failed {
			return calls
		}
		for _, at := range []*cell{c.read, c.expect} {
			if at != nil {
				observed[at.value] = true
			}
		}
	}
	return slices.DeleteFunc(calls, func(o porcupine.Operation) bool {
		c := o.Input.(call)
		return !c.known && c.write.found && !observed[c.write.value]
	})
}
