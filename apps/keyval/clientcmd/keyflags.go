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

// rangeFlags name more than one key.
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

// keys is the range that the flags name; named is false if none is given.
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

// keysOr is the range that the flags name, or what of makes of the argument that
// stands in their place.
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

// keysOrAll is keysOr for commands that take every key when none is named.
func (f *rangeFlags) keysOrAll(s *session, of func(string) client.Range) (client.Range, error) {
	r, named, err := f.keysOr(s, of)
	if err == nil && !named {
		r = client.Prefix("")
	}
	return r, err
}

// readFlags say what a read must show.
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

// withoutLeader are the refusals of reads that ask the leader, and find none.
var withoutLeader = []string{"no_leader", "not_leader", "leader_unreachable", "read_timeout"}

// orStale has an error of a read that wants a majority name the way to read without one. asked is
// what the client said, and told what the user is.
func orStale(cmd *command, asked, told error) error {
	level, age := cmd.flag("-consistency"), cmd.flag("-max-stale")
	switch {
	case level == nil, level.String() == node.ReadStale.String(), age == nil, age.Given(): // bench has no age
		return told
	case !errors.Is(asked, client.ErrUnavailable), givenUp(told) != nil: // then no node answers at all
		return told
	}
	var refused *client.Error
	if errors.As(asked, &refused) && !slices.Contains(withoutLeader, refused.Code) {
		return told
	}
	exit := cmdline.ExitError{Code: cmdline.ExitFailure}
	errors.As(told, &exit)
	exit.Err = fmt.Errorf("%w: use -consistency stale to read a node's local state without contacting the others", told)
	return exit
}
