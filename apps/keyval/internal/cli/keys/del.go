package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/rewrite"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/recipes"
	"github.com/forkbikash/keyval/core/fsm"
)

const delAbout = `Deleting a missing key is not an error unless you pass -if-present. With -prefix, or -from
and -to, all keys in the range are deleted at one revision. For an open end, give one bound and -all.
The command that undoes this is printed on standard error. If the history cannot keep so much, del
warns instead, and at a terminal asks first.

Lock keys begin with _locks/ and election keys with _elections/. Deleting one takes the lock or
leadership from its holder immediately, and the holder is named on standard error.
`

// A deletion is keyval del with its flags.
type deletion struct {
	session.RangeFlags
	cond             conditionFlags
	all, dryRun, yes bool
	cmd              *cli.Command
}

// delCommand is keyval del.
func delCommand() *cli.Command {
	d := new(deletion)
	d.cmd = &cli.Command{
		Name: "del", ArgsUsage: "[KEY]", Usage: "delete a key or a range of keys",
		Aliases: []string{"delete"},
		Description: delAbout + `
Examples:
  keyval del config/db/host

  # List the keys under sessions/, and then delete them.
  keyval del -prefix sessions/ -dry-run
  keyval del -prefix sessions/
`,
		Flags: slices.Concat(d.RangeFlags.Settings(), []cli.Flag{
			&cmdline.Setting{Name: "all", NoEnv: true, Usage: "all keys, or all from -from on, or all before -to", Parse: cmdline.Bool(&d.all)},
			&cmdline.Setting{Name: "dry-run", NoEnv: true, Usage: "change nothing; list the keys that would be deleted", Parse: cmdline.Bool(&d.dryRun)},
			session.YesSetting(&d.yes),
		}, d.cond.settings()[1:]), // without -if-absent
	}
	return session.Define(d.cmd, session.Action{
		Formats: []session.Format{session.FormatTable, session.FormatJSON, session.FormatRaw}, Message: true, Run: d.run,
	})
}

// target returns the keys that the command line selects.
func (d *deletion) target(s *session.Session) (client.Range, error) {
	keys, named, err := d.KeysOr(s, client.Key)
	openEnded := d.ByFrom.Given() != d.ByTo.Given()
	switch {
	case err != nil:
		return keys, err
	case !named && d.all:
		return client.Between("", ""), nil
	case !named:
		return keys, cmdline.Usagef("del needs a KEY, -prefix PREFIX, -from KEY -to KEY, or -all")
	case d.all && !openEnded:
		return keys, cmdline.Usagef("-all cannot be combined with a KEY, a prefix or two bounds")
	case openEnded && !d.all:
		return keys, cmdline.Usagef("specify both -from and -to, or add -all for an open end")
	}
	return keys, nil
}

func (d *deletion) run(ctx context.Context, s *session.Session) error {
	keys, err := d.target(s)
	if err != nil {
		return err
	}
	conditions, err := d.cond.conditions()
	single := len(s.Args) == 1
	switch {
	case err != nil:
		return err
	case len(conditions) > 0 && !single:
		return cmdline.Usagef("-if-present and -if-revision apply only to a single key")
	}
	var undo rewrite.Undo
	var leased uint64
	if !single {
		if undo, err = d.undo(ctx, s, keys); err != nil {
			return err
		}
		if leased = countLeased(ctx, s, keys); leased > 0 {
			s.Note("warning: an undo does not bring back keys with a lease, of which the range has at least %d", leased)
		}
	}
	if d.dryRun {
		return d.preview(ctx, s, keys, undo)
	}
	if err := s.Confirm(ctx, undo.Lost, d.yes); err != nil {
		return err
	}
	holders := holders(ctx, s, keys)
	var done client.Written
	if single {
		done, err = s.Delete(ctx, s.Args[0], conditions...)
	} else {
		done, err = s.DeleteRange(ctx, keys)
	}
	if err == nil {
		warnEvicted(s, holders, false)
	}
	if err == nil && done.Deleted == 0 && s.MayLookBelow() {
		err = s.CheckFolder(ctx)
	}
	if err := s.Deleted(done, err); err != nil {
		return s.ExplainMissingKey(ctx, err, client.Linearizable())
	}
	if !single && done.Deleted > leased && s.Format == session.FormatTable && undo.Lost == "" {
		err = s.Stdout.Flush()
		undo.Warn(s)
		s.Note("%s: %s", undo.Intro(), undoDeletion(s, d.cmd, &d.RangeFlags, done.Revision))
	}
	return err
}

// undo tells how long the deletion of a range could be reverted.
func (d *deletion) undo(ctx context.Context, s *session.Session, keys client.Range) (rewrite.Undo, error) {
	limits, err := rewrite.ReadLimits(ctx, s) // after it, the node's own state is current
	var size fsm.ChangeSize
	if err == nil {
		size, err = d.size(ctx, s, keys, limits)
	}
	if errors.Is(err, client.ErrForbidden) {
		return rewrite.Undo{Lost: "this deletion may be too large to undo: measuring it needs permission to read the keys"}, nil
	}
	return limits.UndoOf(size, 1), err
}

// countLeased counts the keys with a lease in the largest page of a listing. It never fails the deletion.
func countLeased(ctx context.Context, s *session.Session, keys client.Range) (n uint64) {
	for page, err := range s.List(ctx, keys, client.KeysOnly(), client.PageSize(10_000), client.Linearizable()) {
		if err == nil {
			n = uint64(len(slices.DeleteFunc(page.Items, func(kv api.KeyValue) bool { return kv.Lease == "" })))
		}
		break
	}
	return n
}

// size measures the range. It may return more if even that fits the journal, and less if even that fits nowhere.
func (d *deletion) size(ctx context.Context, s *session.Session, keys client.Range, limits rewrite.Limits) (fsm.ChangeSize, error) {
	isPrefix := !d.ByFrom.Given() && !d.ByTo.Given()
	usage, err := s.Usage(ctx, prefixOfRange(&d.RangeFlags), 1)
	if err == nil && usage.Total != nil {
		size := fsm.DeletionOf(fsm.Usage{Keys: usage.Total.Keys, Bytes: usage.Total.Bytes})
		if size.Note = s.NoteBytes(); isPrefix || size.FitsJournal(limits.JournalBytes) {
			return size, nil
		}
	}
	size := fsm.ChangeSize{IsRange: true, Note: s.NoteBytes()}
	for page, err := range s.List(ctx, keys, client.PageSize(session.PageSize), client.Linearizable()) {
		for _, kv := range page.Items {
			rewrite.Add(&size, &kv, nil)
		}
		if err != nil || limits.UndoOf(size, 1).Lost != "" {
			return size, err
		}
	}
	return size, nil
}

// preview prints what the deletion would do, and fails if its condition does not hold.
func (d *deletion) preview(ctx context.Context, s *session.Session, keys client.Range, undo rewrite.Undo) error {
	var count, revision uint64
	for page, err := range s.List(ctx, keys, client.KeysOnly(), client.PageSize(session.PageSize), client.Linearizable()) {
		if err != nil {
			return err
		}
		for _, kv := range page.Items {
			if d.cond.revision > 0 && kv.ModRevision != d.cond.revision {
				return cmdline.ExitError{Code: session.ExitNotMet, Err: fmt.Errorf("nothing would be deleted: the key was last written at revision %d", kv.ModRevision)}
			}
			if s.Format != session.FormatTable {
				continue
			}
			if err := s.Line(session.Cell(kv.Key, len(kv.Key))); err != nil {
				return err
			}
		}
		count, revision = count+uint64(len(page.Items)), page.Revision
	}
	if count == 0 && (d.cond.present || d.cond.revision > 0) {
		return cmdline.ExitError{Code: session.ExitNotMet, Err: errors.New("nothing would be deleted: the key does not exist")}
	}
	if count == 0 && s.MayLookBelow() {
		if err := s.CheckFolder(ctx); err != nil {
			return err
		}
	}
	warnEvicted(s, holders(ctx, s, keys), true)
	undo.Warn(s)
	switch s.Format {
	case session.FormatJSON:
		return s.JSON(session.Fields{"revision": revision, "deleted": count, "dry_run": true})
	case session.FormatRaw:
		return s.Line(count)
	}
	return s.Line("would delete", session.KeyCount(count)+", as of revision", revision)
}

// undoDeletion returns the command that reverts the deletion of a range. It names a prefix of the range if
// there is one, because the revert needs permission to read all keys that it looks at.
func undoDeletion(s *session.Session, cmd *cli.Command, keys *session.RangeFlags, revision uint64) string {
	words := []string{"keyval revert"}
	if prefix := prefixOfRange(keys); prefix != "" {
		words = append(words, session.WithValue("-prefix", prefix))
	}
	return strings.Join(slices.Concat(words, []string{fmt.Sprint("-change r", revision)}, s.ConnectionFlags(cmd)), " ")
}

// prefixOfRange returns the longest prefix of all keys in the range. One that it derives from -from ends with a
// whole character.
func prefixOfRange(keys *session.RangeFlags) string {
	prefix, to := keys.ByFrom.Text(), keys.ByTo.Text()
	for prefix != "" && (to == "" || to > api.PrefixEnd(prefix) || !utf8.ValidString(prefix)) {
		prefix = prefix[:len(prefix)-1]
	}
	return cmp.Or(keys.Prefix, prefix)
}

// holders returns the clients that would lose a lock or leadership if keys were deleted. Call it
// before the deletion, after which the history may be gone too. It never fails the deletion.
func holders(ctx context.Context, s *session.Session, keys client.Range) []recipes.Holder {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	all, err := recipes.Holders(ctx, s.Client, keys)
	if err != nil {
		return nil // if the cluster does not answer, the delete will fail too
	}
	return all
}

// warnEvicted warns about the holders that lose a lock or leadership to a deletion.
func warnEvicted(s *session.Session, holders []recipes.Holder, dryRun bool) {
	const limit = 10
	one, more := "%s has lost %s %q and is being told to stop", "and %d more lost a lock or leadership"
	if dryRun {
		one, more = "%s would lose %s %q", "and %d more would lose a lock or leadership"
	}
	for i, h := range holders {
		if i == limit {
			s.Note(more, len(holders)-limit)
			return
		}
		what := "the lock"
		if h.Leads {
			what = "the leadership of"
		}
		s.Note(one, session.ValueCell(h.Value), what, h.Name)
	}
}
