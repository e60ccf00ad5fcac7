// Command page writes docs/bench/log-stores.md, and the table of log stores in docs/log-stores.md and
// README.md, from the published scorecard and figures:
//
//	page [-replace DIR | -add DIR]
//
// With a flag, it first publishes the scorecard that the stores command wrote to DIR: in place of the
// old one, or in addition to the other stores' results.
package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// Paths of the committed files, relative to this directory.
const (
	root        = "../../../../../../"
	resultsFile = "results.json"
	figuresFile = root + "docs/bench/log-stores.txt"
)

func main() {
	replace := flag.String("replace", "", "publish the scorecard in `DIR`")
	add := flag.String("add", "", "add the scorecard in `DIR` to the published one")
	flag.Parse()
	var err error
	if dir := cmp.Or(*replace, *add); dir != "" {
		err = publish(dir, *replace == "")
	}
	if err == nil {
		err = writePages()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "page:", err)
		os.Exit(1)
	}
}

// publish updates resultsFile from the scorecard in dir.
func publish(dir string, add bool) error {
	c, err := load(filepath.Join(dir, "scorecard.json"))
	if err != nil {
		return err
	}
	if c.NoCrashes != "" {
		return fmt.Errorf("the scorecard has no power cuts: %s", c.NoCrashes)
	}
	if add {
		old, err := load(resultsFile)
		if err != nil {
			return err
		}
		if c, err = merge(old, c); err != nil {
			return err
		}
	}
	var text bytes.Buffer
	if err := c.JSON(&text); err != nil {
		return err
	}
	return os.WriteFile(resultsFile, text.Bytes(), 0o644)
}

// merge returns the old card with the verdicts of the new one. It keeps the date of the oldest results.
func merge(old, c logstoretest.Card) (logstoretest.Card, error) {
	if c.Seeds != old.Seeds || c.Cuts != old.Cuts {
		return old, fmt.Errorf("the published scorecard has %d seeds of %d cuts: check the store with the same, or check all stores", old.Seeds, old.Cuts)
	}
	for _, s := range c.Stores {
		if i := slices.IndexFunc(old.Stores, func(v logstoretest.Verdict) bool { return v.Name == s.Name }); i >= 0 {
			old.Stores[i] = s
		} else {
			old.Stores = append(old.Stores, s)
		}
	}
	return old, nil
}

func load(file string) (c logstoretest.Card, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return c, err
	}
	return c, json.Unmarshal(text, &c)
}

func writePages() error {
	c, err := load(resultsFile)
	if err != nil {
		return err
	}
	texts, err := pages(c)
	for file, text := range texts {
		err = errors.Join(err, os.WriteFile(file, []byte(text), 0o644))
	}
	return err
}

// pages returns the up-to-date text of each page, by its path.
func pages(c logstoretest.Card) (map[string]string, error) {
	text, err := os.ReadFile(figuresFile)
	if err != nil {
		return nil, err
	}
	f := parseFigures(string(text))
	all, errAll := table(c.Stores, f)
	ours, errOurs := table(slices.DeleteFunc(slices.Clone(c.Stores), func(s logstoretest.Verdict) bool { return !isShipped(engine(s.Name)) }), f)
	guide, errGuide := fill(root+"docs/log-stores.md", all+f.method())
	readme, errReadme := fill(root+"README.md", ours)
	if err := cmp.Or(errAll, errOurs, errGuide, errReadme); err != nil {
		return nil, err
	}
	return map[string]string{root + "docs/bench/log-stores.md": page(c), root + "docs/log-stores.md": guide, root + "README.md": readme}, nil
}

// fill returns the text of a file with content between its markers.
func fill(file, content string) (string, error) {
	const begin, end = "<!-- log stores -->\n", "<!-- end -->\n"
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	before, rest, _ := strings.Cut(string(text), begin)
	_, after, ok := strings.Cut(rest, end)
	if !ok {
		return "", fmt.Errorf("%s lacks the markers %q and %q", file, begin, end)
	}
	return before + begin + content + end + after, nil
}
