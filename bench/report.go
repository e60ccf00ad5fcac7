package bench

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// results are the measurements of a run, in their order. With -count, a setup has several.
type results []result

func (rs results) where(keep func(result) bool) results {
	return slices.DeleteFunc(slices.Clone(rs), func(r result) bool { return !keep(r) })
}

// groupBy returns the results with equal keys, in the order in which the keys first appear.
func groupBy[S ~[]R, R any, K comparable](rs S, key func(R) K) (groups []S) {
	index := make(map[K]int)
	for _, r := range rs {
		i, ok := index[key(r)]
		if !ok {
			i, groups = len(groups), append(groups, nil)
			index[key(r)] = i
		}
		groups[i] = append(groups[i], r)
	}
	return groups
}

func figures[R, T any](rs []R, figure func(R) T) []T {
	values := make([]T, len(rs))
	for i, r := range rs {
		values[i] = figure(r)
	}
	return values
}

func medianOf[R any, T cmp.Ordered](rs []R, figure func(R) T) T { return median(figures(rs, figure)) }

// row identifies the line of the table that s belongs to, and column its backends.
func (s setup) row() setup    { return setup{nodes: s.nodes, clients: s.clients, network: s.network} }
func (s setup) column() setup { return setup{store: s.store, transport: s.transport} }

// backend names the log store, and the transport unless it is the default.
func (s setup) backend() string {
	if s.transport == "tcp" {
		return s.store
	}
	return s.store + "+" + s.transport
}

// limit returns the limit of s, from all measurements that apply to it. The disk counts at its best,
// since the write-back of an earlier cluster may slow it down.
func (rs results) limit(s setup) limit {
	size := rs.where(func(r result) bool { return r.nodes == s.nodes })
	network := size.where(func(r result) bool { return r.network == s.network })
	return limit{
		roundTrip:  medianOf(network, func(r result) time.Duration { return r.limit.roundTrip }),
		sync:       slices.Min(figures(rs, func(r result) time.Duration { return r.limit.sync })),
		sharedSync: slices.Min(figures(size, func(r result) time.Duration { return r.limit.sharedSync })),
	}
}

// report returns a table in Markdown with its notes, or one for each value of -cpu. benchstat
// ignores its lines.
func report(all results) string {
	var b strings.Builder
	for _, rs := range groupBy(all, func(r result) int { return r.cpus }) {
		if !slices.ContainsFunc(rs, func(r result) bool { return !r.failed }) {
			continue
		}
		table := rs.table()
		fmt.Fprintf(&b, "\nCommit latency in ms as p50 / p99, with GOMAXPROCS=%d\n\n%s\n", rs[0].cpus, markdown(table))
		b.WriteString(list(rs.notes(table)))
	}
	return b.String()
}

// Markers in the cells of the table.
const (
	markShared  = "*"
	markUnsafe  = "!"
	markSkipped = "n/a"
)

// table returns the header and the rows.
func (rs results) table() [][]string {
	columns := groupBy(rs, result.column)
	header := []string{"network", "nodes", "clients", "limit"}
	for _, c := range columns {
		header = append(header, c[0].backend())
	}
	table := [][]string{header}
	for _, row := range groupBy(rs, result.row) {
		first, limit := row[0], rs.limit(row[0].setup)
		line := []string{first.network.name, strconv.Itoa(first.nodes), strconv.Itoa(first.clients), millis(limit.total())}
		for _, c := range columns {
			line = append(line, row.where(func(r result) bool { return r.column() == c[0].column() }).cell(limit))
		}
		table = append(table, line)
	}
	return table
}

// cell formats the results of one setup.
func (rs results) cell(l limit) string {
	switch {
	case len(rs) == 0:
		return ""
	case slices.ContainsFunc(rs, func(r result) bool { return r.failed }):
		return "failed  "
	case slices.ContainsFunc(rs, func(r result) bool { return r.skipped }):
		return markSkipped + "  "
	}
	p50 := medianOf(rs, func(r result) time.Duration { return r.p50 })
	p99 := medianOf(rs, func(r result) time.Duration { return r.p99 })
	if rs[0].store == inMemory {
		l.sync, l.sharedSync = 0, 0
	}
	mark := " "
	if sharingDominates(p50, rs[0].clients, medianOf(rs, func(r result) float64 { return r.busy }), l) {
		mark = markShared
	}
	if rs[0].store != inMemory && rs[0].verdict.unsafe() {
		mark = markUnsafe
	}
	return fmt.Sprintf("%s / %4s %s", millis(p50), millis(p99), mark)
}

// sharingDominates reports whether a commit takes over twice its limit while the nodes compete for
// the machine: they keep half of the CPUs busy, or the one disk accounts for half of the excess.
// With one client a quarter of the CPUs is enough, because all nodes then work at the same moment.
func sharingDominates(p50 time.Duration, clients int, busy float64, l limit) bool {
	excess := p50 - l.total()
	return excess > l.total() && (busy >= 0.5 || clients == 1 && busy >= 0.25 || l.sharedSync-l.sync >= excess/2)
}

// notes returns the sentences that explain table.
func (rs results) notes(table [][]string) (notes []string) {
	has := func(mark string) bool {
		return slices.ContainsFunc(slices.Concat(table[1:]...), func(cell string) bool { return strings.Contains(cell, mark) })
	}
	sync := rs.limit(rs[0].setup).sync
	note := fmt.Sprintf("The limit is the round trip to the quorum plus one sync (%s ms), both measured in this run.", millis(sync))
	if slices.ContainsFunc(rs, func(r result) bool { return r.store == inMemory }) {
		note += " The store inmem never syncs."
	}
	notes = append(notes, note)
	if sync < 10*time.Microsecond {
		notes = append(notes, "No disk syncs that fast. Set TMPDIR to a directory on the disk that you want to measure.")
	}
	for _, store := range groupBy(rs, func(r result) string { return r.store }) {
		if r := store[0]; r.store != inMemory && r.verdict.doubt() != "" {
			notes = append(notes, fmt.Sprintf("The store %s %s.", r.store, r.verdict.doubt()))
		}
	}
	if has(markUnsafe) {
		notes = append(notes, "Do not compare cells with a "+markUnsafe+" with the others: such a store can lose acknowledged writes.")
	}
	if has(markShared) {
		notes = append(notes, "In cells with a "+markShared+", sharing this machine's CPUs and disk dominates. "+
			"They overstate the latency of nodes on separate machines, and the cost of five nodes.")
	}
	if has(markSkipped) {
		notes = append(notes, fmt.Sprintf("Cells with %s were not measured: %v.", markSkipped, errNoDelay))
	}
	return append(notes, rs.networkNotes()...)
}

// networkNotes describes each network with a delay, and how accurate that was.
func (rs results) networkNotes() (notes []string) {
	inaccurate := false
	delayed := rs.where(func(r result) bool { return r.network.delayed() && !r.skipped && !r.failed })
	for _, network := range groupBy(delayed, func(r result) string { return r.network.name }) {
		n := network[0].network
		var quorums []string
		for _, size := range groupBy(network, func(r result) int { return r.nodes }) {
			s := size[0].setup
			configured, measured := n.toQuorum(s.nodes), rs.limit(s).roundTrip
			inaccurate = inaccurate || measured > configured*5/4
			quorums = append(quorums, fmt.Sprintf("%d nodes reach a quorum in %d ms (measured: %s)", s.nodes, configured.Milliseconds(), millis(measured)))
		}
		late := medianOf(network, func(r result) time.Duration { return r.late })
		notes = append(notes, fmt.Sprintf("In %s, %s. %s. Under load, the delay each way was %s ms too long on average.",
			n.name, n.description, strings.Join(quorums, ", and "), millis(late)))
	}
	if inaccurate {
		notes = append(notes, "The round trips were over 25 % too long. Repeat the run on an idle machine.")
	}
	return notes
}

// millis formats d in milliseconds, with three digits.
func millis(d time.Duration) string {
	v, decimals := milliseconds(d), 0
	if v < 9.995 {
		decimals = 2
	} else if v < 99.95 {
		decimals = 1
	}
	return strconv.FormatFloat(v, 'f', decimals, 64)
}

// markdown formats a table so that it is also readable as plain text. All columns but the first are
// aligned to the right.
func markdown(table [][]string) string {
	widths := make([]int, len(table[0]))
	for _, row := range table {
		for i, cell := range row {
			widths[i] = max(widths[i], len(cell))
		}
	}
	rule := make([]string, len(widths))
	for i, width := range widths {
		rule[i] = strings.Repeat("-", width-1) + ":"
	}
	rule[0] = strings.Repeat("-", widths[0])
	var b strings.Builder
	for _, row := range slices.Insert(slices.Clone(table), 1, rule) {
		fmt.Fprintf(&b, "| %-*s |", widths[0], row[0])
		for i, cell := range row[1:] {
			fmt.Fprintf(&b, " %*s |", widths[i+1], cell)
		}
		b.WriteString("\n")
	}
	return b.String()
}

// list formats items as a list, and ends it with an empty line.
func list(items []string) string {
	var b strings.Builder
	for _, item := range items {
		b.WriteString(wrap(item, 100) + "\n")
	}
	return b.String() + "\n"
}

// wrap formats text as an item of a list, in lines of at most width bytes.
func wrap(text string, width int) string {
	out, line := "", "-"
	for word := range strings.FieldsSeq(text) {
		if len(line)+1+len(word) > width {
			out, line = out+line+"\n", " "
		}
		line += " " + word
	}
	return out + line
}
