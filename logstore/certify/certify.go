package certify

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/logstore/internal/kit"
	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// Store is a log store to evaluate.
type Store = logstoretest.Contestant

const usage = `Checks log stores for hashicorp/raft: %s

Usage: %s [flags]

  -stores A,B    check only these
  -seeds N       number of power-loss runs (default 5)
  -seed N        first seed (default 1)
  -cuts N        power cuts per run (default 100)
  -limit TIME    time limit per store and rule (default 30s)
  -dir DIR       directory for scorecard.json, index.html and NAME.svg (default scorecard)
  -require       exit with code 1 unless every store passes all checks that Raft relies on;
                 advice never changes the exit code
  -allow-unchecked
                 with -require, accept checks that did not run, such as power cuts without FUSE
`

// Main evaluates the stores according to the command line, and exits.
func Main(stores ...Store) {
	os.Exit(run(os.Args, os.Stdout, os.Stderr, stores)) //nolint:revive // Main is the program's entire main
}

type settings struct {
	logstoretest.ScorecardOptions
	dir, only               string
	require, allowUnchecked bool
}

func run(args []string, stdout, stderr io.Writer, stores []Store) int {
	s, err := parse(args, stdout, stores)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	chosen, choosing := kit.Choose("store", stores, names(stores), s.only)
	if err := errors.Join(err, choosing); err != nil {
		_, _ = fmt.Fprintf(stderr, "%s: %s\n", filepath.Base(args[0]), strings.ReplaceAll(err.Error(), "\n", "; "))
		return kit.ExitUsage
	}
	began := time.Now()
	s.Progress = func(doing string) {
		_, _ = fmt.Fprintf(stderr, "%4.0fs  %s\n", time.Since(began).Seconds(), doing)
	}
	card, err := logstoretest.Scorecard(chosen, s.ScorecardOptions)
	if err == nil {
		err = errors.Join(card.Text(stdout), Write(card, s.dir))
	}
	if err != nil {
		_, _ = fmt.Fprintf(stderr, "%s: %v\n", filepath.Base(args[0]), err)
		return kit.ExitFailure
	}
	_, _ = fmt.Fprintf(stdout, "\nWrote the page, badges and JSON to %s.\n", s.dir)
	switch {
	case !s.require:
	case slices.ContainsFunc(card.Stores, func(v logstoretest.Verdict) bool { return v.Outcome == logstoretest.Broken || v.Stopped != "" }):
		return kit.ExitFailure
	case !s.allowUnchecked && slices.ContainsFunc(card.Stores, func(v logstoretest.Verdict) bool { return !v.Passes }):
		_, _ = fmt.Fprintf(stderr, "%s: %s\n", filepath.Base(args[0]), kit.UncheckedHint)
		return kit.ExitFailure
	}
	return 0
}

func parse(args []string, stdout io.Writer, stores []Store) (s settings, err error) {
	f := flag.NewFlagSet(args[0], flag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.StringVar(&s.dir, "dir", "scorecard", "")
	f.StringVar(&s.only, "stores", "", "")
	f.BoolVar(&s.require, "require", false, "")
	f.BoolVar(&s.allowUnchecked, "allow-unchecked", false, "")
	f.IntVar(&s.Seeds, "seeds", 5, "")
	f.Uint64Var(&s.First, "seed", 1, "")
	f.IntVar(&s.Cuts, "cuts", 100, "")
	f.DurationVar(&s.Limit, "limit", 30*time.Second, "")
	switch err = f.Parse(args[1:]); {
	case errors.Is(err, flag.ErrHelp):
		_, _ = fmt.Fprintf(stdout, usage, strings.Join(names(stores), ", "), filepath.Base(args[0]))
	case err != nil:
	case f.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q: -h lists the flags", f.Arg(0))
	case s.Seeds < 1 || s.Cuts < 1 || s.Limit <= 0 || s.First < 1:
		err = errors.New("-seeds, -seed, -cuts and -limit must be positive")
	}
	return s, err
}

func names(stores []Store) (all []string) {
	for _, s := range stores {
		all = append(all, s.Name)
	}
	return all
}
