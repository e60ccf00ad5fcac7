// Command page generates docs/bench/log-stores.md from the scorecard that the stores command
// wrote:
//
//	page DIR
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// Paths of the committed files, relative to this directory.
const (
	resultsFile = "results.json"
	pageFile    = "../../../../../../docs/bench/log-stores.md"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: page DIR")
		os.Exit(2)
	}
	if err := publish(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "page:", err)
		os.Exit(1)
	}
}

// publish updates the docs from the scorecard in dir.
func publish(dir string) error {
	c, err := load(filepath.Join(dir, "scorecard.json"))
	if err != nil {
		return err
	}
	if c.NoCrashes != "" {
		return fmt.Errorf("the scorecard has no power cuts: %s", c.NoCrashes)
	}
	return errors.Join(
		copyFile(filepath.Join(dir, "scorecard.json"), resultsFile),
		os.WriteFile(pageFile, []byte(page(c)), 0o644),
	)
}

func load(file string) (c logstoretest.Card, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return c, err
	}
	return c, json.Unmarshal(text, &c)
}

func copyFile(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, text, 0o644)
}
