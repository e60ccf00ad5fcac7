// Command plots reads the benchmark results in docs/bench, draws their charts there, and writes
// their figures into README.md and docs/performance.md.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

func main() {
	if err := run(".."); err != nil {
		fmt.Fprintln(os.Stderr, "plots:", err)
		os.Exit(1)
	}
}

// run updates the pages and charts of the repository at root.
func run(root string) error {
	dir := filepath.Join(root, "docs", "bench")
	all, err := load(dir)
	if err != nil {
		return err
	}
	texts, err := all.pages(root)
	if err != nil {
		return err
	}
	errs := []error{
		all.commit.draw(filepath.Join(dir, "commit.svg")),
		drawPeers(all.files["peers.txt"], filepath.Join(dir, "peers.svg")),
		drawSteady(all.files[steadyFile], filepath.Join(dir, "steady.svg")),
	}
	for name, text := range texts {
		errs = append(errs, os.WriteFile(name, []byte(text), 0o644))
	}
	return errors.Join(errs...)
}
