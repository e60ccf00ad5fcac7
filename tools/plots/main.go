// Command plots draws charts of benchmark results and generates the tables in
// docs/performance.md. It reads the result files in docs/bench and writes the charts
// there.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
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
	tables := make(map[string]string)
	for _, name := range []string{"clusters.txt", "recovery.txt", "sizes.txt", "backup.txt", "peers.txt", "etcd.txt", "freshness.txt"} {
		f, err := read(filepath.Join(dir, name))
		if errors.Is(err, os.ErrNotExist) {
			fmt.Printf("%s not found: leaving its charts and tables unchanged\n", name)
			continue
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		for _, c := range charts {
			if c.from == name {
				errs = append(errs, c.draw(f, filepath.Join(dir, c.name+".svg")))
			}
		}
		for _, t := range grids {
			if t.from == name && len(f.values(t.selection, t.rows)) > 0 {
				tables[t.name] = t.text(f)
			}
		}
		for first, table := range f.tables {
			tables[name+" "+first] = table
		}
		tables[name+" about"] = f.about() + "\n"
	}
	return errors.Join(append(errs, fill(filepath.Join(docs, "performance.md"), tables))...)
}
