package corruption

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/forkbikash/keyval/apps/keyval/robustness/report"
)

// table counts the outcomes of the cases. If it has a file, the counts are saved there, and the next
// run resumes from them.
type table struct {
	file string

	mu      sync.Mutex
	cells   map[report.Figure]int // keyed by a figure without its count
	unsaved map[report.Figure]int
	fresh   int // the number of unsaved cases
}

// openTable loads the counts from the file.
func openTable(file string) (*table, error) {
	t := &table{file: file, cells: make(map[report.Figure]int), unsaved: make(map[report.Figure]int)}
	if file == "" {
		return t, nil
	}
	all, err := report.ReadFigures(file)
	for f, n := range all {
		if slices.Contains(rows, f.What) {
			t.cells[f] = n
		}
	}
	return t, err
}

// made returns the number of cases run for a store.
func (t *table) made(store string) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for f, count := range t.cells {
		if f.On == store {
			n += count
		}
	}
	return n
}

// savedAtOnce is how many cases may be lost, and then run again.
const savedAtOnce = 500

func (t *table) add(what, store string, k kind) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := report.Figure{What: what, On: store, Outcome: string(k)}
	t.cells[f]++
	t.unsaved[f]++
	if t.fresh++; t.fresh < savedAtOnce {
		return nil
	}
	return t.save()
}

// save writes all cases to the file. The caller must hold t.mu, or be the only user.
func (t *table) save() error {
	var all []report.Figure
	for f, n := range t.unsaved {
		f.N = n
		all = append(all, f)
	}
	clear(t.unsaved)
	t.fresh = 0
	if t.file == "" {
		return nil
	}
	return report.AddFigures(t.file, all)
}

func (t *table) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "| damage | %s |\n|---|%s\n", strings.Join(stores, " | "), strings.Repeat("---|", len(stores)))
	for _, row := range rows {
		b.WriteString("| " + row + " |")
		for _, store := range stores {
			var parts []string
			for _, k := range []kind{harmless, repaired, refused, broken, wrong} {
				if n := t.cells[report.Figure{What: row, On: store, Outcome: string(k)}]; n > 0 {
					parts = append(parts, fmt.Sprint(n, " ", k))
				}
			}
			b.WriteString(" " + strings.Join(parts, ", ") + " |")
		}
		b.WriteByte('\n')
	}
	return b.String()
}
