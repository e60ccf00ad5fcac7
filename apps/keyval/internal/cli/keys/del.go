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
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/recipes"
)

const delAbout = `Deleting a missing key is not an error unless you pass -if-present. With -prefix, or -from
and -to, all keys in the range are deleted at one revision. For an open end, give one bound and -all.
The command that undoes this is printed on standard error.

Lock keys begin with _locks/ and election keys with _elections/. Deleting one takes the lock or
leadership from its holder immediately, and the holder is named on standard error.
`

// A deletion is keyval del with its flags.
type deletion struct {
	session.RangeFlags
	cond        conditionFlags
	all, dryRun bool
	cmd         *cli.Command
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
	case d.dryRun:
		return d.preview(ctx, s, keys)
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
	if !single && done.Deleted > 0 && s.Format == session.FormatTable {
		err = s.Stdout.Flush()
		s.Note("to undo this, run: %s", undoDeletion(s, d.cmd, &d.RangeFlags, done.Revision))
	}
	return err
}

// preview prints what the deletion would do, and fails if its condition does not hold.
func (d *deletion) preview(ctx context.Context, s *session.Session, keys client.Range) error {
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
	folder := keys.ByFrom.Text()
	whole := strings.HasSuffix(folder, "/") && keys.ByTo.Text() == api.PrefixEnd(folder)
	for !whole && !strings.HasPrefix(keys.ByTo.Text(), folder) {
		folder = folder[:len(folder)-1]
	}
	words := []string{"keyval revert"}
	if folder = cmp.Or(folder[:strings.LastIndexByte(folder, '/')+1], folder); folder != "" && utf8.ValidString(folder) {
		words = append(words, session.WithValue("-prefix", folder))
	} else if keys.Prefix != "" {
		words = append(words, session.FlagText(keys.ByPrefix))
	}
	return strings.Join(slices.Concat(words, []string{fmt.Sprint("-change r", revision)}, s.ConnectionFlags(cmd)), " ")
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
