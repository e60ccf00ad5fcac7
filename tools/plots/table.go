package main

import (
	"fmt"
	"strconv"
	"strings"
)

// A table shows the results of one file in docs/performance.md.
type table struct {
	from    string
	columns []column
	rows    []row
}

// A column has the results with the given name parts.
type column struct{ head, parts string }

// A row has one figure of the selected results. In its label, {keys} stands for their number of keys.
type row struct {
	label string
	selection
	unit string
}

var (
	peers  = []column{{"etcd", "peer=etcd"}, {"keyval, HTTP", "peer=keyval"}, {"keyval, Go client", "peer=keyval-go-client"}}
	stores = []column{{"etcd", "store=etcd"}, {"keyval", "store=keyval"}}
)

var tables = []table{
	{"peers.txt", peers, []row{
		{"writes/s, 1 client", selection{"Peers", "op=write nodes=3 clients=1"}, "writes/s"},
		{"writes/s, 256 clients", selection{"Peers", "op=write nodes=3 clients=256"}, "writes/s"},
		{"linearizable reads/s, 256 clients", selection{"Peers", "op=read-linearizable nodes=3 clients=256"}, "reads/s"},
		{"failover, ms", selection{"Peers", "op=leader-killed nodes=3"}, "ms-without-writes"},
	}},
	{"etcd.txt", []column{{"etcd", "peer=etcd"}, {"keyval", "peer=keyval-etcd-api"}}, []row{
		{"puts/s, 1 client", selection{"Peers", "op=benchmark-put clients=1"}, "writes/s"},
		{"puts/s, 64 clients", selection{"Peers", "op=benchmark-put clients=64"}, "writes/s"},
		{"linearizable reads/s, 64 clients", selection{"Peers", "op=benchmark-range-linearizable clients=64"}, "writes/s"},
		{"watch latency, p50 in µs", selection{"Peers", "op=benchmark-watch-latency"}, "p50-µs"},
	}},
	{"kubernetes.txt", []column{
		{"etcd", "store=etcd tls=false"},
		{"keyval", "store=keyval tls=false"},
		{"etcd, TLS", "store=etcd tls=true"},
		{"keyval, TLS", "store=keyval tls=true"},
	}, []row{
		{"CPU, s", selection{what: "Rollout"}, "CPU-s"},
		{"update latency, ms", selection{what: "Rollout"}, "update-ms"},
		{"memory, MB", selection{what: "Rollout"}, "peak-MB"},
		{"CPU when idle, ms/s", selection{what: "Idle"}, "CPU-ms/s"},
	}},
	{"kubernetes-nodes.txt", stores, []row{
		{"simulated nodes", selection{what: "Nodes"}, "nodes"},
		{"memory at that size, MB", selection{what: "Nodes"}, "peak-MB"},
	}},
	{"millions.txt", []column{{"etcd", "peer=etcd"}, {"keyval", "peer=keyval"}}, []row{
		{"peak memory with {keys} keys, GB", selection{"Millions", "what=peak-memory-after-lists-GB"}, "value"},
		{"disk, GB", selection{"Millions", "what=disk-GB"}, "value"},
		{"restart, s", selection{"Millions", "what=start-after-fill-s"}, "value"},
	}},
	{"backup.txt", []column{{"keyval", "keys=1000000"}}, []row{
		{"write p99 without a backup, µs", selection{"Backup", "during=nothing"}, "p99-µs"},
		{"write p99 during backups, µs", selection{"Backup", "during=backup"}, "p99-µs"},
		{"one backup, s", selection{"Backup", "during=backup"}, "s"},
		{"one restore, s", selection{"Backup", "during=restore"}, "s"},
	}},
}

// text returns the table in Markdown. It omits a column that was not measured, and fails for one
// that was measured in part.
func (t table) text(f *results) (string, error) {
	lines := []string{"| |", "|---|"}
	for _, r := range t.rows {
		label := r.label
		for _, keys := range f.values(r.selection, "keys") {
			n, _ := strconv.ParseFloat(keys, 64)
			label = strings.ReplaceAll(label, "{keys}", number(n))
		}
		lines = append(lines, "| "+label+" |")
	}
	for _, c := range t.columns {
		cells := []string{" " + c.head + " |", "---:|"}
		for _, r := range t.rows {
			if s := f.sample(selection{r.what, r.parts + " " + c.parts}, r.unit); len(s) > 0 {
				cells = append(cells, " "+s.String()+" |")
			}
		}
		if len(cells) == 2 {
			continue
		}
		if len(cells) < len(lines) {
			return "", fmt.Errorf("%s lacks some results for the column %q", t.from, c.head)
		}
		for i, cell := range cells {
			lines[i] += cell
		}
	}
	if lines[0] == "| |" {
		return "", fmt.Errorf("%s has no results for its table", t.from)
	}
	return strings.Join(lines, "\n") + "\n", nil
}

// number formats v with three significant digits, or as a whole number with thousands separators.
func number(v float64) string {
	switch {
	case v < 10:
		return fmt.Sprintf("%.2f", v)
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	text := fmt.Sprintf("%.0f", v)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
