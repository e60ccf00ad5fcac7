package main

import (
	"fmt"
	"os"
	"strings"
)

// A grid is a table with a row for each value of a part, and a column for each figure.
type grid struct {
	name, from string
	selection
	rows    string
	columns []column
}

// column shows one figure of the results that also match parts.
type column struct{ head, parts, unit string }

var grids = []grid{
	{
		name: "transports", from: "clusters.txt", selection: selection{what: "Transports"}, rows: "transport",
		columns: []column{
			{"p50 µs, 1 client", "clients=1", "p50-µs"},
			{"writes/s, 256 clients", "clients=256", "writes/s"},
			{"CPU µs a write", "clients=256", "CPU-µs/write"},
		},
	},
	{
		name: "floor", from: "clusters.txt", selection: selection{what: "DiskFloor"}, rows: "file",
		columns: []column{{"p50 µs", "", "p50-µs"}, {"p99 µs", "", "p99-µs"}},
	},
	{
		name: "recovery", from: "recovery.txt", selection: selection{what: "Recovery"}, rows: "writes",
		columns: []column{
			{"ms, to 10,000 keys", "keys=10000", "recovery-ms"},
			{"ms, to 1,000,000 keys", "keys=1000000", "recovery-ms"},
			{"ms, to 10,000,000 keys", "keys=10000000", "recovery-ms"},
		},
	},
	{
		name: "sizes", from: "sizes.txt", selection: selection{what: "Sizes"}, rows: "what",
		columns: []column{{"once", "times=1", "ms"}, {"10 times", "times=10", "ms"}, {"100 times", "times=100", "ms"}},
	},
	{
		name: "millions", from: "millions.txt", selection: selection{what: "Millions"}, rows: "what",
		columns: []column{{"etcd", "peer=etcd", "value"}, {"keyval", "peer=keyval", "value"}},
	},
	{
		name: "backup", from: "backup.txt", selection: selection{what: "Backup"}, rows: "during",
		columns: []column{
			{"p50 µs, 100,000 keys", "keys=100000", "p50-µs"},
			{"p99 µs, 100,000 keys", "keys=100000", "p99-µs"},
			{"seconds, 100,000 keys", "keys=100000", "s"},
			{"p50 µs, 1,000,000 keys", "keys=1000000", "p50-µs"},
			{"p99 µs, 1,000,000 keys", "keys=1000000", "p99-µs"},
			{"seconds, 1,000,000 keys", "keys=1000000", "s"},
			{"memory of the leader, MB", "keys=1000000", "memory-MB"},
		},
	},
	{
		name: "disturbance", from: "clusters.txt", selection: selection{what: "Disturbance"}, rows: "event",
		columns: []column{
			{"p50 µs", "", "p50-µs"},
			{"p99 µs", "", "p99-µs"},
			{"longest time without writes, ms", "", "ms-without-writes"},
		},
	},
}

func (g grid) text(f *results) string {
	var b strings.Builder
	fmt.Fprintf(&b, "| %s |", g.rows)
	for _, c := range g.columns {
		fmt.Fprintf(&b, " %s |", c.head)
	}
	b.WriteString("\n|---|" + strings.Repeat("---:|", len(g.columns)) + "\n")
	for _, row := range f.values(g.selection, g.rows) {
		fmt.Fprintf(&b, "| %s |", row)
		for _, c := range g.columns {
			value, ok := f.median(selection{g.what, g.parts + " " + g.rows + "=" + row + " " + c.parts}, c.unit)
			switch {
			case !ok:
				b.WriteString(" |")
			case value < 10:
				fmt.Fprintf(&b, " %.1f |", value)
			default:
				fmt.Fprintf(&b, " %.0f |", value)
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

// throughput returns the header and the "per second" rows of a comparison, without the
// second column, which names the unit.
func throughput(table string) string {
	var b strings.Builder
	for i, line := range strings.Split(table, "\n") {
		cells := strings.SplitN(line, "|", 4)
		if len(cells) == 4 && (i < 2 || strings.TrimSpace(cells[2]) == "per second") {
			fmt.Fprintf(&b, "|%s|%s\n", cells[1], cells[3])
		}
	}
	return b.String()
}

// fill replaces the text between <!-- NAME --> and <!-- end --> in a file.
func fill(name string, tables map[string]string) error {
	data, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	text := string(data)
	for table, content := range tables {
		begin := "<!-- " + table + " -->\n"
		before, rest, found := strings.Cut(text, begin)
		_, after, ended := strings.Cut(rest, "<!-- end -->\n")
		if !found || !ended {
			return fmt.Errorf("%s has no markers for the table %q", name, table)
		}
		text = before + begin + content + "<!-- end -->\n" + after
	}
	return os.WriteFile(name, []byte(text), 0o644)
}
