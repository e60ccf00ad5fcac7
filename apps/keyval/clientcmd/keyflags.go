package clientcmd

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/node"
)

// rangeFlags are the flags that select a range of keys.
type rangeFlags struct {
	prefix, from, to       string
	byPrefix, byFrom, byTo *cmdline.Setting
}

func (f *rangeFlags) settings() []*cmdline.Setting {
	f.byPrefix = &cmdline.Setting{
		Name: "prefix", Arg: "PREFIX", NoEnv: true,
		Usage: "all keys with this prefix",
		Parse: cmdline.Text(&f.prefix, cmdline.AnyText),
	}
	f.byFrom = &cmdline.Setting{
		Name: "from", Arg: "KEY", NoEnv: true,
		Usage: "start of the range (inclusive), in byte order",
		Parse: cmdline.Text(&f.from, cmdline.AnyText),
	}
	f.byTo = &cmdline.Setting{
		Name: "to", Arg: "KEY", NoEnv: true,
		Usage: "end of the range (exclusive)",
		Parse: cmdline.Text(&f.to, cmdline.AnyText),
	}
	return []*cmdline.Setting{f.byPrefix, f.byFrom, f.byTo}
}

// keys returns the range that the flags select. named is false if none of them was given.
func (f *rangeFlags) keys() (r client.Range, named bool, err error) {
	between := f.byFrom.Given() || f.byTo.Given()
	switch {
	case f.byPrefix.Given() && between:
		return r, false, cmdline.Usagef("-prefix cannot be combined with -from or -to")
	case f.byPrefix.Given():
		return client.Prefix(f.prefix), true, nil
	case between:
		return client.Between(f.from, f.to), true, nil
	}
	return r, false, nil
}

// keysOr returns the range that the flags select or, if there is an argument instead, the result of
// calling of with it.
func (f *rangeFlags) keysOr(s *session, of func(string) client.Range) (r client.Range, named bool, err error) {
	r, named, err = f.keys()
	if err != nil || len(s.args) == 0 {
		return r, named, err
	}
	if named {
		return r, false, cmdline.Usagef("specify either %q or range flags, not both", s.args[0])
	}
	return of(s.args[0]), true, nil
}

// keysOrAll is like keysOr, but defaults to all keys.
func (f *rangeFlags) keysOrAll(s *session, of func(string) client.Range) (client.Range, error) {
	r, named, err := f.keysOr(s, of)
	if err == nil && !named {
		r = client.Prefix("")
	}
	return r, err
}

// readFlags are the flags that control the consistency and revision of a read.
type readFlags struct {
	level       node.Consistency
	maxStale    time.Duration
	minRevision uint64
	revision    uint64

	levelFlag *cmdline.Setting
}

func (f *readFlags) settings() []*cmdline.Setting {
	f.levelFlag = &cmdline.Setting{
		Name: "consistency", Arg: "LEVEL", NoEnv: true,
		Usage: "read consistency: linearizable sees every acknowledged write; strong does too, by going through the log; " +
			"leader does too, as long as clocks run at the same rate; stale reads a node's local state, even without a majority",
		Default: node.ReadLinearizable.String(), Words: cmdline.ConsistencyLevels(),
		Parse: cmdline.Consistency(&f.level),
	}
	return []*cmdline.Setting{
		f.levelFlag,
		{
			Name: "max-stale", Arg: "TIME", NoEnv: true,
			Usage: "allow a stale read, at most this old",
			Parse: cmdline.Duration(&f.maxStale, time.Millisecond, 24*time.Hour),
		},
		{
			Name: "min-revision", Arg: "N", NoEnv: true,
			Usage: "wait until the serving node has reached this revision",
			Parse: cmdline.Count(&f.minRevision, 1, math.MaxInt64),
		},
		{
			Name: "rev", Arg: "N", NoEnv: true,
			Usage: "read the store as it was at this revision",
			Parse: cmdline.Count(&f.revision, 1, math.MaxInt64),
		},
	}
}

func (f *readFlags) options() ([]client.ReadOption, error) {
	var options []client.ReadOption
	switch {
	case f.maxStale > 0 && f.levelFlag.Given() && f.level != node.ReadStale:
		return nil, cmdline.Usagef("-max-stale and -consistency=%v are mutually exclusive", f.level)
	case f.maxStale > 0 || f.level == node.ReadStale:
		options = append(options, client.Stale(f.maxStale))
	case f.level == node.ReadLeader:
		options = append(options, client.FromLeader())
	case f.level == node.ReadStrong:
		options = append(options, client.Strong())
	default:
		options = append(options, client.Linearizable())
	}
	if f.revision > 0 {
		options = append(options, client.AtRevision(f.revision))
	}
	if f.minRevision > f.revision {
		options = append(options, client.MinRevision(f.minRevision))
	}
	return options, nil
}

// noLeaderCodes are the error codes of reads that need a leader and find none.
var noLeaderCodes = []string{"no_leader", "not_leader", "leader_unreachable", "read_timeout"}

// suggestStale adds a hint about stale reads to the error of a read that failed for lack of a majority.
// asked is the client's error, and reported is the error for the user.
func suggestStale(cmd *command, asked, reported error) error {
	level, age := cmd.flag("-consistency"), cmd.flag("-max-stale")
	switch {
	case level == nil, level.String() == node.ReadStale.String(), age == nil, age.Given(): // bench has no -max-stale
		return reported
	case !errors.Is(asked, client.ErrUnavailable), unreachableExit(reported) != nil: // no node answers at all
		return reported
	}
	var refused *client.Error
	if errors.As(asked, &refused) && !slices.Contains(noLeaderCodes, refused.Code) {
		return reported
	}
	exit := cmdline.ExitError{Code: cmdline.ExitFailure}
	errors.As(reported, &exit)
	exit.Err = fmt.Errorf("%w: use -consistency stale to read a node's local state without contacting the others", reported)
	return exit
}
