package certify

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/rafttransport/internal/kit"
	"github.com/forkbikash/keyval/rafttransport/transporttest"
)

// Transport is a transport to evaluate. Its name must be unique.
type Transport = transporttest.Contestant

const usage = `Checks transports for hashicorp/raft: %s

Usage: %s [flags]

  -transports A,B  check only these
  -limit TIME      time limit per transport and rule (default 20s); rules that wait for the
                   transport's own deadline get at least a minute
  -dir DIR         directory for scorecard.json, index.html and NAME.svg (default scorecard)
  -docs FILE       write the tables into this Markdown file as well, between the lines
                   ` + docsBegin + ` and ` + docsEnd + `
  -require         exit with code 1 unless every transport passes all rules that Raft relies on,
                   and those about TLS; other advice never changes the exit code
  -allow-unchecked with -require, accept rules that the kit cannot check with a transport
`

// Main evaluates the transports according to the command line, and exits.
//
// Each transport runs in child processes, which re-execute this program. Any code before
// Main runs in each of them too.
func Main(transports ...Transport) {
	os.Exit(run(os.Args, os.Stdout, os.Stderr, transports, transporttest.Survey)) //nolint:revive // Main is the program's entire main
}

type settings struct {
	dir, docs, only         string
	limit                   time.Duration
	require, allowUnchecked bool
}

// A surveyor is [transporttest.Survey], or a substitute in tests.
type surveyor func(t Transport, limit time.Duration, told func(transporttest.Verdict)) ([]transporttest.Verdict, error)

func run(args []string, stdout, stderr io.Writer, transports []Transport, check surveyor) int {
	program := filepath.Base(args[0])
	s, err := parse(args)
	if errors.Is(err, flag.ErrHelp) {
		_, _ = fmt.Fprintf(stdout, usage, strings.Join(names(transports), ", "), program)
		return 0
	}
	chosen, choosing := choose(transports, s.only)
	var page string
	if s.docs != "" { // fail before the long run
		var reading error
		page, reading = readDocs(s.docs)
		choosing = errors.Join(choosing, reading)
	}
	if err := errors.Join(err, choosing); err != nil {
		_, _ = fmt.Fprintf(stderr, "%s: %s\n", program, strings.ReplaceAll(err.Error(), "\n", "; "))
		return kit.ExitUsage
	}
	c, err := judge(chosen, check, s.limit, stderr)
	if err == nil {
		_, _ = io.WriteString(stdout, c.text())
		err = c.Write(s.dir)
	}
	if err == nil && s.docs != "" {
		err = writeDocs(s.docs, page, c)
	}
	if err != nil {
		_, _ = fmt.Fprintf(stderr, "%s: %v\n", program, err)
		return kit.ExitFailure
	}
	_, _ = fmt.Fprintf(stdout, "\nWrote the page, badges and JSON to %s.\n", s.dir)
	switch {
	case !s.require:
	case slices.ContainsFunc(c.Transports, func(r Result) bool { return r.Outcome == Broken || r.Stopped != "" }):
		return kit.ExitFailure
	case !s.allowUnchecked && slices.ContainsFunc(c.Transports, func(r Result) bool { return !r.Passes }):
		_, _ = fmt.Fprintf(stderr, "%s: %s\n", program, kit.UncheckedHint)
		return kit.ExitFailure
	}
	return 0
}

func parse(args []string) (s settings, err error) {
	f := flag.NewFlagSet(args[0], flag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.StringVar(&s.dir, "dir", "scorecard", "")
	f.StringVar(&s.docs, "docs", "", "")
	f.StringVar(&s.only, "transports", "", "")
	f.DurationVar(&s.limit, "limit", 20*time.Second, "")
	f.BoolVar(&s.require, "require", false, "")
	f.BoolVar(&s.allowUnchecked, "allow-unchecked", false, "")
	switch err = f.Parse(args[1:]); {
	case err != nil:
	case f.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q: -h lists the flags", f.Arg(0))
	case s.limit <= 0:
		err = errors.New("-limit must be positive, such as 20s")
	case s.dir == "":
		err = errors.New("-dir must name a directory")
	}
	return s, err
}

func names(transports []Transport) (all []string) {
	for _, t := range transports {
		all = append(all, t.Name)
	}
	return all
}

// choose returns the transports that only names, or all.
func choose(all []Transport, only string) ([]Transport, error) {
	known := names(all)
	if slices.Contains(known, "") {
		return nil, errors.New("each transport needs a unique name: one is empty")
	}
	return kit.Choose("transport", all, known, only)
}

func judge(transports []Transport, check surveyor, limit time.Duration, progress io.Writer) (Card, error) {
	c := Card{
		Measured: time.Now().UTC().Format(time.DateOnly), On: runtime.GOOS + "/" + runtime.GOARCH,
		Raft: kit.ModuleVersion("github.com/hashicorp/raft"),
	}
	for _, t := range transports {
		r, err := survey(t, check, limit, progress)
		if err != nil {
			return c, fmt.Errorf("%s: %w", t.Name, err)
		}
		c.Transports = append(c.Transports, r)
	}
	return c, nil
}

// survey checks t against all rules, and prints a line as each ends.
func survey(t Transport, check surveyor, limit time.Duration, progress io.Writer) (Result, error) {
	began := time.Now()
	reached, checked, rules := 0, 0, len(transporttest.Rules())
	tell := func(what string) {
		_, _ = fmt.Fprintf(progress, "%4.0fs  %s: %d of %d rules checked%s\n", time.Since(began).Seconds(), t.Name, checked, rules, what)
	}
	verdicts, err := check(t, limit, func(v transporttest.Verdict) {
		reached++
		if v.Unchecked {
			return
		}
		checked++
		switch {
		case v.Broken != "" && v.Rule.RequiredByRaft():
			tell(", " + v.Rule.Name + " is broken")
		case v.Broken != "":
			tell(", the advice " + v.Rule.Name + " is not followed")
		default:
			tell(", the last was " + v.Rule.Name)
		}
	})
	r := Result{Name: t.Name, Version: kit.ModuleVersion(t.Module), Seconds: int(time.Since(began).Seconds())}
	for _, v := range verdicts {
		found := RuleResult{Rule: v.Rule.Name, Outcome: Passed, Why: v.Broken, Advice: !v.Rule.RequiredByRaft()}
		switch {
		case v.Unchecked:
			found.Outcome = Unchecked
		case v.Lacks:
			found.Outcome = Unsupported
		case v.Broken != "":
			found.Outcome = Broken
		}
		r.Rules = append(r.Rules, found)
	}
	if reached < len(verdicts) {
		r.Stopped = verdicts[0].Rule.Description + ": " + verdicts[0].Broken
	}
	r.Outcome = r.outcome()
	r.Passes = r.Outcome == Passed
	return r, err
}
