package clientcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// checkReadable refuses moments that this cluster would misread.
func (s *session) checkReadable(ctx context.Context, moments ...*momentFlag) error {
	s.noteBareRevisions(moments...)
	status := s.anyStatus(ctx)
	for _, f := range moments {
		if err := cmp.Or(f.checkNumber(status.Revision), f.checkClock(status.HistoryTime)); err != nil {
			return err
		}
	}
	return nil
}

// prefixFlag selects keys for a command that otherwise takes one KEY.
type prefixFlag struct {
	prefix string
	flag   *cmdline.Setting
}

func (f *prefixFlag) setting() *cmdline.Setting {
	f.flag = &cmdline.Setting{
		Name: "prefix", Arg: "PREFIX", NoEnv: true,
		Usage: "all keys with this prefix",
		Parse: cmdline.Text(&f.prefix, cmdline.AnyText),
	}
	return f.flag
}

// keys returns the range that the argument or the flag selects. The default is all keys.
func (f *prefixFlag) keys(s *session) (client.Range, error) {
	switch {
	case len(s.args) == 0:
		return client.Prefix(f.prefix), nil
	case f.flag.Given():
		return client.Range{}, cmdline.Usagef("specify either %q or -prefix, not both", s.args[0])
	}
	return client.Key(s.args[0]), nil
}

// suggestPrefix follows an empty result. It points out -prefix if KEY looks like a prefix, which is
// what the argument of keyval list is.
func (s *session) suggestPrefix(ctx context.Context) {
	if hint := s.prefixHint(ctx, client.Linearizable()); hint != "" {
		s.note("%s", hint)
	}
}

// explainMissingKey adds the hint about -prefix to err, if that reports a missing key or an unmet
// condition.
func (s *session) explainMissingKey(ctx context.Context, err error, level client.ReadOption) error {
	reported := failure(ctx, err)
	if exit, _ := errors.AsType[cmdline.ExitError](reported); exit.Code == exitNotMet {
		if hint := s.prefixHint(ctx, level); hint != "" {
			return withHint(reported, hint)
		}
	}
	return err
}

// prefixHint returns the advice to use -prefix, or "" if KEY does not look like a prefix.
func (s *session) prefixHint(ctx context.Context, level client.ReadOption) string {
	// A user may be allowed to read only KEY. A script of that user must not fill the audit log with
	// denied requests for the keys after it.
	unattended := (s.login != nil || s.token != nil || s.tlsConfig != nil) && !cmdline.IsTerminal(s.stderr)
	if len(s.args) == 0 || unattended && !strings.HasSuffix(s.args[0], "/") || !s.meantPrefix(ctx, level) {
		return ""
	}
	return prefixAdvice(s.args[0])
}

// meantPrefix reports whether KEY does not exist, and looks like a folder. Other keys that begin with it
// do not count: user/1 can be absent next to user/10, which the advice must not put at risk.
func (s *session) meantPrefix(ctx context.Context, level client.ReadOption) bool {
	if len(s.args) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	key := s.args[0]
	exist := func(keys client.Range) bool {
		n, _, err := s.Count(ctx, keys, level)
		return err == nil && n > 0
	}
	return (strings.HasSuffix(key, "/") || exist(client.Prefix(key+"/"))) && !exist(client.Key(key))
}

// meantFolder is meantPrefix for the commands that act on the history, where the folder may have been
// deleted.
func (s *session) meantFolder(ctx context.Context) bool {
	if s.meantPrefix(ctx, client.Linearizable()) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	changed := func(keys client.Range) bool {
		for page, err := range s.History(ctx, keys, client.PageSize(1), client.Linearizable()) {
			if err != nil || len(page.Changes) > 0 {
				return err == nil
			}
		}
		return false
	}
	return len(s.args) > 0 && changed(client.Prefix(s.args[0]+"/")) && !changed(client.Key(s.args[0]))
}

func prefixAdvice(key string) string {
	folder := strings.TrimSuffix(key, "/") + "/"
	return fmt.Sprintf("%s names one key; for the keys that begin with it, use -prefix %s", cmdline.QuoteTruncated(key), shellword.Quote(folder))
}

const historyAbout = `Lists the changes of KEY, of the keys with a prefix, or of all keys, newest first. Deleted keys are
included. All recent changes are kept. Older ones are kept longest for keys that rarely change.
A note on standard error says where the history begins, and since when it is complete.

` + momentAbout

// historyFlags are the flags of keyval history.
type historyFlags struct {
	prefixFlag
	readFlags
	since, until momentFlag
	patch        bool
	limit        uint64
}

// historyCommand is keyval history.
func historyCommand() *cmdline.Command {
	f := &historyFlags{}
	return define(&cmdline.Command{
		Name: "history", Args: "[KEY]", Summary: "show who changed what, and when",
		About: cmdline.Prose(historyAbout),
		Examples: `
  keyval history config/db/pool

  # Show what changed under config/ in the last two hours, with diffs.
  keyval history -prefix config/ -since 2h -p
`,
		Flags: append([]*cmdline.Setting{
			f.prefixFlag.setting(),
			f.since.aliased("since", "from", "only changes after this time or revision"),
			f.until.aliased("until", "to", "only changes up to this time or revision"),
			{Name: "p", NoEnv: true, Usage: "show a diff of each change", Parse: cmdline.Bool(&f.patch)},
			{Name: "limit", Arg: "N", NoEnv: true, Usage: "list at most N changes", Parse: cmdline.Count(&f.limit, 1, math.MaxInt64)},
		}, f.levelSettings()...),
	}, action{
		run: func(ctx context.Context, s *session) error {
			keys, err := f.keys(s)
			if err != nil {
				return err
			}
			options, err := f.options()
			if err = cmp.Or(err, checkOrder(&f.since, &f.until)); err != nil {
				return err
			}
			if f.since.given() {
				options = append(options, client.Since(f.since.Moment))
			}
			if f.until.given() {
				options = append(options, client.Until(f.until.Moment))
			}
			if err := s.checkMoments(ctx, keys, options, &f.since, &f.until); err != nil {
				return err
			}
			return s.history(ctx, keys, f, options)
		},
	})
}

func (s *session) history(ctx context.Context, keys client.Range, f *historyFlags, options []client.ReadOption) error {
	limit := cmp.Or(f.limit, math.MaxInt64)
	var listed uint64
	first := true
	var last api.History
	for page, err := range s.History(ctx, keys, append(options, client.PageSize(int(min(limit, pageSize))))...) {
		if err != nil {
			return err
		}
		changes := page.Changes[:min(uint64(len(page.Changes)), limit-listed)]
		restores := page.Restores
		if listed+uint64(len(changes)) == limit {
			restores = slices.DeleteFunc(restores, func(r api.Restore) bool { return r.Revision < changes[len(changes)-1].Revision })
		}
		if err := cmp.Or(s.printChanges(changes, restores, f.patch, first), s.stdout.Flush()); err != nil {
			return err
		}
		first = first && len(changes)+len(restores) == 0
		if last, listed = page, listed+uint64(len(changes)); listed == limit {
			break
		}
	}
	extent := "the history begins at " + describeMoment(last.Begin)
	if last.Complete.Revision <= last.Begin.Revision {
		extent += " and is complete"
	} else {
		extent += " and is complete after " + describeMoment(last.Complete)
	}
	if listed == 0 {
		extent = "no changes found; " + extent
	}
	s.note("%s", extent)
	if listed == 0 {
		s.suggestPrefix(ctx)
	}
	return nil
}

// printChanges prints a page of changes, with the restores among them. Only the first has a heading.
func (s *session) printChanges(changes []api.Change, restores []api.Restore, patch, first bool) error {
	if s.format == formatJSON {
		return s.printChangesAsJSON(changes, restores)
	}
	var rows [][]string
	var patches []string
	for len(changes)+len(restores) > 0 {
		if len(changes) == 0 || len(restores) > 0 && restores[0].Revision > changes[0].Revision {
			r := &restores[0]
			c := &api.Change{Revision: r.Revision, Time: r.Time, Author: r.Author, Message: describeRestore(r)}
			rows = append(rows, []string{changeTime(c), fmt.Sprintf("r%d", c.Revision), optionalCell(c.Author), "restored", "(all)", "-", c.Message})
			patches, restores = append(patches, changeHeading(c)+"\n"), restores[1:]
			continue
		}
		if c := &changes[0]; patch {
			patches = append(patches, changeHeading(c)+"\n"+unifiedDiff(c.Key, side{kv: c.Before, unknown: c.Approximate}, side{kv: c.After}))
		} else {
			rows = append(rows, changeRow(c))
		}
		changes = changes[1:]
	}
	if patch {
		if !first && len(patches) > 0 {
			patches[0] = "\n" + patches[0]
		}
		_, err := s.stdout.WriteString(strings.Join(patches, "\n"))
		return err
	}
	if first && len(rows) > 0 {
		rows = slices.Insert(rows, 0, []string{"TIME", "REVISION", "AUTHOR", "CHANGE", "KEY", "VALUE", "MESSAGE"})
	}
	return s.table(rows...)
}

// printChangesAsJSON reports restores on standard error, because each line of the output is a change.
func (s *session) printChangesAsJSON(changes []api.Change, restores []api.Restore) error {
	for i := range restores {
		s.note("%s: %s", describeMoment(restores[i].Moment), describeRestore(&restores[i]))
	}
	for i := range changes {
		if err := s.json(&changes[i]); err != nil {
			return err
		}
	}
	return nil
}

// describeRestore suits a recovery too, which the history records in the same way.
func describeRestore(r *api.Restore) string {
	if r.Foreign {
		return "a restore discarded this cluster's history; the earlier changes are another cluster's, up to " + describeMoment(r.Backup)
	}
	return "a restore or recovery continued from " + describeMoment(r.Backup) + "; any changes in between are lost"
}

func changeRow(c *api.Change) []string {
	value := func(kv *api.KeyValue) string { return cell(string(kv.Value), cmdline.MaxShown) }
	var kind, values string
	switch {
	case c.After == nil && c.Before == nil:
		kind, values = "deleted", "-"
	case c.After == nil:
		kind, values = "deleted", value(c.Before)
	case c.Before != nil:
		kind, values = "changed", value(c.Before)+" -> "+value(c.After)
	case c.After.Version > 1:
		kind, values = "changed", "? -> "+value(c.After)
	default:
		kind, values = "created", value(c.After)
	}
	return []string{changeTime(c), fmt.Sprintf("r%d", c.Revision), optionalCell(c.Author), kind, cell(c.Key, len(c.Key)), values, optionalCell(c.Message)}
}

// changeHeading returns the line above the differences of a change.
func changeHeading(c *api.Change) string {
	heading := fmt.Sprintf("r%d", c.Revision)
	if !c.Time.IsZero() {
		heading += " at " + changeTime(c)
	}
	if c.Author != "" {
		heading += " by " + optionalCell(c.Author)
	}
	if c.Message != "" {
		heading += ": " + optionalCell(c.Message)
	}
	return heading
}

func changeTime(c *api.Change) string {
	switch {
	case c.Time.IsZero():
		return "-"
	case c.Approximate:
		return approximately + zonedTime(c.Time)
	}
	return zonedTime(c.Time)
}

func optionalCell(text string) string {
	if text == "" {
		return "-"
	}
	return cell(text, len(text))
}

const diffAbout = `Compares KEY, the keys with a prefix, or all keys with their values at an earlier time. Text is shown
as a unified diff, and binary values by their sizes.

` + momentAbout

// diffCommand is keyval diff.
func diffCommand() *cmdline.Command {
	var prefix prefixFlag
	var read readFlags
	var from, to momentFlag
	return define(&cmdline.Command{
		Name: "diff", Args: "[KEY]", Summary: "show changes since a time or revision",
		About: cmdline.Prose(diffAbout),
		Examples: `
  keyval diff -prefix config/ -since 2h

  # Compare two revisions of one key.
  keyval diff config/db/pool -since r120 -until r135
`,
		Flags: append([]*cmdline.Setting{
			prefix.setting(),
			from.aliased("since", "from", "the earlier time or revision, which is required"),
			to.aliased("until", "to", "compare with this time or revision in the recent history, instead of now"),
		}, read.levelSettings()...),
	}, action{
		run: func(ctx context.Context, s *session) error {
			keys, err := prefix.keys(s)
			if err != nil {
				return err
			}
			options, err := read.options()
			switch err = cmp.Or(err, checkOrder(&from, &to)); {
			case err != nil:
				return err
			case !from.given():
				return cmdline.Usagef("diff needs -since WHEN, such as -since 2h or -since r123")
			case to.given():
				options = append(options, client.Until(to.Moment))
			}
			if err := s.checkMoments(ctx, keys, options, &from, &to); err != nil {
				return err
			}
			incomplete, err := s.printDiff(ctx, keys, from.Moment, options, func(d *api.Difference) string {
				return unifiedDiff(d.Key, side{kv: d.Before, unknown: d.Unknown}, side{kv: d.After})
			})
			if incomplete {
				s.note("warning: %s", missingDeletions)
			}
			if to.given() && errors.Is(err, client.ErrCompacted) {
				return fmt.Errorf("%s is beyond the recent history: choose a later time, or see the changes with keyval history -p -since WHEN -until WHEN", to.Label())
			}
			return err
		},
	})
}

// diffPageSize is the largest page that a node serves.
const diffPageSize = 10_000

// printDiff prints the differences since a moment as JSON, or as the text that describe returns. It
// reports whether deleted keys may be missing.
func (s *session) printDiff(ctx context.Context, keys client.Range, since client.Moment, options []client.ReadOption, describe func(*api.Difference) string) (incomplete bool, _ error) {
	empty := true
	for page, err := range s.Diff(ctx, keys, since, append(options, client.PageSize(diffPageSize))...) {
		for i := 0; i < len(page.Items) && err == nil; i++ {
			if s.format == formatJSON {
				err = s.json(page.Items[i])
			} else {
				_, err = s.stdout.WriteString(describe(&page.Items[i]))
			}
		}
		if err := cmp.Or(err, s.stdout.Flush()); err != nil {
			return false, err
		}
		empty, incomplete = empty && len(page.Items) == 0, incomplete || page.Incomplete
	}
	if empty {
		s.suggestPrefix(ctx)
	}
	return incomplete, nil
}

const missingDeletions = "the history may lack keys that were deleted since then"

// gaps collects what a listing at a moment could not tell.
type gaps struct {
	unknown    []string // the first few keys
	count      int
	incomplete bool
}

func (g *gaps) add(page api.Keys) {
	for _, d := range page.Unknown {
		if g.count++; len(g.unknown) < 100 {
			g.unknown = append(g.unknown, d.Key)
		}
	}
	g.incomplete = g.incomplete || page.Incomplete
}

// err returns an error if the listing has gaps, so that a script does not take it for complete.
func (g *gaps) err() error {
	switch {
	case g.count > 0:
		also := ""
		if g.incomplete {
			also = missingDeletions + ", and "
		}
		return fmt.Errorf("%sthe requested versions of these keys are no longer available: %s", also, keyNames(g.unknown, g.count))
	case g.incomplete:
		return errors.New(missingDeletions)
	}
	return nil
}

// keyNames lists the first keys of count.
func keyNames(keys []string, count int) string {
	var names []string
	for _, key := range keys {
		names = append(names, strconv.Quote(key))
	}
	if count > len(keys) {
		names = append(names, fmt.Sprintf("and %d more", count-len(keys)))
	}
	return strings.Join(names, ", ")
}
