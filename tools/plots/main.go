// Command plots draws charts of benchmark results and generates the tables in
// README.md, docs/performance.md and docs/bench/results.md. It reads the result files in
// docs/bench and writes the charts there.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

func main() {
	if err := run(filepath.Join("..", "docs")); err != nil {
		fmt.Fprintln(os.Stderr, "plots:", err)
		os.Exit(1)
	}
}

func run(docs string) error {
	dir := filepath.Join(docs, "bench")
	var errs []error
	summary, details := make(map[string]string), make(map[string]string)
	for _, name := range []string{
		"clusters.txt", "recovery.txt", "sizes.txt", "backup.txt", "millions.txt", "peers.txt", "etcd.txt", "freshness.txt",
		"kubernetes.txt", "kubernetes-writes.txt", "kubernetes-puts.txt", "kubernetes-nodes.txt",
	} {
		f, err := read(filepath.Join(dir, name))
		if errors.Is(err, os.ErrNotExist) {
			fmt.Printf("%s not found: leaving its charts and tables unchanged\n", name)
			continue
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if strings.HasPrefix(name, "kubernetes") {
			summary[name] = f.about() + "\n\n" + f.tables["case"]
			continue
		}
		for _, c := range charts {
			if c.from == name {
				errs = append(errs, c.draw(f, filepath.Join(dir, c.name+".svg")))
			}
		}
		for _, t := range grids {
			if t.from == name && len(f.values(t.selection, t.rows)) > 0 {
				summary[t.name] = t.text(f)
			}
		}
		for first, table := range f.tables {
			details[name+" "+first] = table
		}
		about := f.about() + "\n"
		if len(f.tables) == 0 {
			summary[name+" about"] = about
		} else {
			details[name+" about"] = about
		}
		if name == "peers.txt" {
			summary[name+" about"], summary[name+" throughput"] = about, throughput(f.tables["case"])
		}
	}
	errs = append(errs, fill(filepath.Join(docs, "performance.md"), summary), fill(filepath.Join(dir, "results.md"), details), publishCommit(docs))
	return errors.Join(errs...)
}

// publishCommit writes the chart and the tables of the commit benchmark.
func publishCommit(docs string) error {
	f, err := read(filepath.Join(docs, "bench", "commit.txt"))
	if err != nil {
		return err
	}
	t, err := readCommitTable(f.tables["network"])
	if err != nil {
		return err
	}
	return errors.Join(
		t.draw(filepath.Join(docs, "bench", "commit.svg")),
		fill(filepath.Join(docs, "performance.md"), map[string]string{"commit.txt": f.about() + "\n\n" + t.text(false)}),
		fill(filepath.Join(docs, "..", "README.md"), map[string]string{"commit.txt": t.text(true)}))
}
