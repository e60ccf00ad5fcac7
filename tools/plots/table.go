package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A table shows the results of one file.
type table struct {
	from     string // in docs/bench
	columns  []column
	rows     []row
	optional []row // shown only where they were measured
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
	peers     = []column{{"etcd", "peer=etcd"}, {"keyval, HTTP", "peer=keyval"}, {"keyval, Go client", "peer=keyval-go-client"}, {"NATS", "peer=nats"}}
	etcdPeers = []column{{"etcd", "peer=etcd"}, {"keyval", "peer=keyval-etcd-api"}}
	stores    = []column{{"etcd", "store=etcd"}, {"keyval", "store=keyval"}}
)

func costs(what string) selection { return selection{"Costs", "what=" + what} }

func millions(what string) selection { return selection{"Millions", "what=" + what} }

func failover(fault string, nodes, gigabytes int) selection {
	return selection{"Failover", fmt.Sprintf("fault=%s nodes=%d GB=%d", fault, nodes, gigabytes)}
}

var tables = []table{
	{from: "peers.txt", columns: peers, rows: []row{
		{"writes/s, 1 client", selection{"Peers", "op=write nodes=3 clients=1"}, "writes/s"},
		{"writes/s, 64 clients", selection{"Peers", "op=write nodes=3 clients=64"}, "writes/s"},
		{"writes/s, 256 clients", selection{"Peers", "op=write nodes=3 clients=256"}, "writes/s"},
	}, optional: []row{
		{"linearizable reads/s, 64 clients", selection{"Peers", "op=read-linearizable nodes=3 clients=64"}, "reads/s"},
		{"linearizable reads/s, 256 clients", selection{"Peers", "op=read-linearizable nodes=3 clients=256"}, "reads/s"},
	}},
	{from: "etcd.txt", columns: etcdPeers, rows: []row{
		{"puts/s, 1 client", selection{"Peers", "op=benchmark-put clients=1"}, "writes/s"},
		{"puts/s, 64 clients", selection{"Peers", "op=benchmark-put clients=64"}, "writes/s"},
		{"linearizable reads/s, 64 clients", selection{"Peers", "op=benchmark-range-linearizable clients=64"}, "writes/s"},
		{"watch latency, p50 in µs", selection{"Peers", "op=benchmark-watch-latency"}, "p50-µs"},
	}},
	{from: "failover.txt", columns: stores, rows: []row{
		{"the leader of three nodes crashes: gap, ms", failover("crash", 3, 0), "gap-ms"},
		{"failed calls", failover("crash", 3, 0), "failed-calls"},
		{"the leader of five nodes crashes: gap, ms", failover("crash", 5, 0), "gap-ms"},
		{"failed calls", failover("crash", 5, 0), "failed-calls"},
		{"the leader freezes for 2 s: gap, ms", failover("freeze", 3, 0), "gap-ms"},
		{"failed calls", failover("freeze", 3, 0), "failed-calls"},
		{"rolling restart of three nodes: gap, ms", failover("rolling-restart", 3, 0), "gap-ms"},
		{"failed calls", failover("rolling-restart", 3, 0), "failed-calls"},
	}, optional: []row{
		{"the leader of three nodes crashes: failed calls to the other two", failover("crash", 3, 0), "failed-at-survivors"},
		{"it crashes while each sync takes 100 ms longer: gap, ms", failover("slow-sync-crash", 3, 0), "gap-ms"},
		{"failed calls", failover("slow-sync-crash", 3, 0), "failed-calls"},
		{"failed calls to the other two", failover("slow-sync-crash", 3, 0), "failed-at-survivors"},
		{"a leader with 1 GB of data crashes: gap, ms", failover("crash", 3, 1), "gap-ms"},
		{"a leader with 2 GB of data crashes: gap, ms", failover("crash", 3, 2), "gap-ms"},
	}},
	{from: "kubernetes.txt", columns: []column{
		{"etcd", "store=etcd tls=false"},
		{"keyval", "store=keyval tls=false"},
		{"etcd, TLS", "store=etcd tls=true"},
		{"keyval, TLS", "store=keyval tls=true"},
	}, rows: []row{
		{"CPU, s", selection{what: "Rollout"}, "CPU-s"},
		{"update latency, ms", selection{what: "Rollout"}, "update-ms"},
		{"memory, MB", selection{what: "Rollout"}, "peak-MB"},
		{"CPU when idle, ms/s", selection{what: "Idle"}, "CPU-ms/s"},
	}},
	{from: "pods.txt", columns: stores, rows: []row{
		{"size of {keys} pods, MB", selection{what: "Pods"}, "data-MB"},
		{"CPU per creation, µs", selection{what: "Pods"}, "CPU-µs/create"},
		{"CPU per update, µs", selection{what: "Pods"}, "CPU-µs/update"},
		{"peak memory, MB", selection{what: "Pods"}, "peak-MB"},
		{"the same without mapped files, MB", selection{what: "Pods"}, "unmapped-MB"},
		{"restart, s", selection{what: "Pods"}, "restart-s"},
	}},
	{from: "costs.txt", columns: []column{{"etcd", "peer=etcd"}, {"keyval", "peer=keyval"}}, rows: []row{
		{"three versions of 35,000 small texts, MB", costs("texts"), "data-MB"},
		{"peak memory of the node, MB", costs("texts"), "peak-MB"},
		{"the same without mapped files, MB", costs("texts"), "unmapped-MB"},
		{"40 transactions with 1 MiB of random bytes: CPU of the node, ms", costs("txn-random"), "CPU-ms"},
		{"the same with text", costs("txn-text"), "CPU-ms"},
		{"watching 200,000 events: CPU of the Go client, ms", costs("watch"), "CPU-ms"},
		{"listing 200,000 keys: CPU of the Go client, ms", costs("list"), "CPU-ms"},
		{"reading one key: CPU of the command, ms", costs("get"), "CPU-ms"},
	}, optional: []row{
		{"`keyval history` of 400,000 changes: CPU of the command, ms", costs("history"), "CPU-ms"},
		{"CPU of the node meanwhile, ms", costs("history-node"), "CPU-ms"},
		{"exporting 200,000 keys as JSON: CPU of the command, ms", costs("export"), "CPU-ms"},
		{"10,000 watchers: live memory of the Go client, MB", costs("watchers"), "live-MB"},
		{"a lease renewal: CPU of the node, µs", costs("renewal-node"), "CPU-µs"},
		{"embedded, with its client: CPU of a read by one caller, µs", costs("embedded-get"), "CPU-µs"},
		{"of a stale read", costs("embedded-stale-get"), "CPU-µs"},
		{"of a write by one of four callers", costs("embedded-put"), "CPU-µs"},
		{"of a transaction by one of four callers", costs("embedded-txn"), "CPU-µs"},
		{"embedded: live memory of 10,000 watchers, MB", costs("embedded-watchers"), "live-MB"},
	}},
	{from: "millions.txt", columns: []column{{"keyval", "peer=keyval"}}, rows: []row{
		{"peak memory while {keys} keys are written, GB", millions("peak-memory-while-filled-GB"), "value"},
		{"disk, GB", millions("disk-GB"), "value"},
		{"restart, s", millions("start-after-fill-s"), "value"},
	}, optional: []row{
		{"data size, which the quota counts, GB", millions("state-GB"), "value"},
		{"peak memory / data size, with overwrites during a snapshot", millions("peak-memory-while-overwritten-ratio"), "value"},
		{"peak memory / data size, during a restore", millions("peak-memory-while-restored-ratio"), "value"},
	}},
	{from: "backup.txt", columns: []column{{"keyval", "keys=1000000"}}, rows: []row{
		{"write p99 without a backup, µs", selection{"Backup", "during=nothing"}, "p99-µs"},
		{"write p99 during backups, µs", selection{"Backup", "during=backup"}, "p99-µs"},
		{"one backup, s", selection{"Backup", "during=backup"}, "s"},
		{"one restore, s", selection{"Backup", "during=restore"}, "s"},
	}},
	{from: "flood.txt", columns: []column{{"at the leader", "at=leader"}, {"through a follower", "at=follower"}}, rows: []row{
		{"other writes that fail, %", selection{"Flood", "store=keyval"}, "%-others-failed"},
		{"the same on etcd", selection{"Flood", "store=etcd"}, "%-others-failed"},
		{"p99 of the other writes, ms", selection{"Flood", "store=keyval"}, "others-p99-ms"},
		{"p99 of the flood's accepted writes, ms", selection{"Flood", "store=keyval"}, "flood-p99-ms"},
	}},
}

// text returns the table in Markdown. It omits a column that was not measured, and fails for one
// that was measured in part.
func (t table) text(f *results) (string, error) {
	columns := slices.DeleteFunc(slices.Clone(t.columns), func(c column) bool {
		return !slices.ContainsFunc(t.rows, func(r row) bool { return len(f.cell(r, c)) > 0 })
	})
	if len(columns) == 0 {
		return "", fmt.Errorf("%s has no results for its table", t.from)
	}
	head := "| |"
	for _, c := range columns {
		head += " " + c.head + " |"
	}
	lines := []string{head, "|---|" + strings.Repeat("---:|", len(columns))}
	for i, r := range slices.Concat(t.rows, t.optional) {
		line, measured := "| "+r.labelIn(f)+" |", false
		for _, c := range columns {
			switch s := f.cell(r, c); {
			case len(s) > 0:
				line, measured = line+" "+s.String()+" |", true
			case i < len(t.rows):
				return "", fmt.Errorf("%s lacks the result %q for the column %q", t.from, r.label, c.head)
			default:
				line += " |"
			}
		}
		if measured {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n") + "\n", nil
}

// cell returns the results for one row and column of a table.
func (rs *results) cell(r row, c column) sample {
	return rs.sample(selection{r.what, r.parts + " " + c.parts}, r.unit)
}

// labelIn returns the label with the number of keys that f has.
func (r row) labelIn(f *results) string {
	label := r.label
	for _, keys := range f.values(r.selection, "keys") {
		n, _ := strconv.ParseFloat(keys, 64)
		label = strings.ReplaceAll(label, "{keys}", number(n))
	}
	return label
}

// number formats v with three significant digits, or as a whole number with thousands separators.
func number(v float64) string {
	switch {
	case v == 0:
		return "0"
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
