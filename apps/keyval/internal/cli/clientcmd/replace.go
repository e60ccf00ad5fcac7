package clientcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/accessdiff"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/logins"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
)

// A gate is the steps that every command takes to replace the cluster's state. It checks that the new
// state fits, says what will be lost, asks, saves the old state, and uploads the new one.
type gate struct {
	*session
	cmd         *cmdline.Command
	age         ageOptions // also encrypts the saved state
	yes, noSave bool
	saveTo      string
}

// A replacement is a state that is to replace the cluster's.
type replacement struct {
	// backup describes the state. It can be zero if the gate does not [gate.inspects] it: the cluster
	// then checks the size after the upload.
	backup  fsm.Description
	options client.RestoreOptions
	// users reports whether the command changes users and roles, so that undoing it must restore them.
	users bool
	// changes is the effect on access that was announced, or nil if it could not be compared.
	changes []accessdiff.Change
	// undoLogin is valid in the new state. It is nil unless the undo needs it.
	undoLogin *client.Login
	// summary returns the lines that precede the question.
	summary func(ctx context.Context) (string, error)
}

func (g *gate) settings() []*cmdline.Setting {
	return []*cmdline.Setting{
		yesSetting(&g.yes),
		{Name: "save", Arg: "FILE", NoEnv: true, Usage: "first save the current state to this new file", Parse: cmdline.Text(&g.saveTo, cmdline.CheckFile)},
		{Name: "no-save", NoEnv: true, Usage: "do not save the current state at a terminal", Parse: cmdline.Bool(&g.noSave)},
	}
}

// open checks the flags, and prepares the gate for a run.
func (g *gate) open(s *session, dryRun bool) error {
	g.session = s
	switch {
	case g.saveTo != "" && (g.noSave || dryRun):
		return cmdline.Usagef("-save cannot be combined with -no-save or -dry-run")
	case g.saveTo == stdinName:
		return cmdline.Usagef("-save needs a file, not standard output")
	}
	return nil
}

func (g *gate) asks() bool  { return g.questions.OnTerminal() && !g.yes }
func (g *gate) saves() bool { return g.saveTo != "" || g.questions.OnTerminal() && !g.noSave }

// inspects reports whether [gate.admit] needs a description of the new state.
func (g *gate) inspects() bool { return g.asks() || g.saves() }

// check is all that a dry run does: it returns an error if r does not fit, and says what would be lost.
func (g *gate) check(ctx context.Context, r *replacement) error {
	checked, err := g.fits(ctx, r.backup.Bytes, r.backup.ExpandedBytes, r.options)
	if err != nil {
		return explainRefusal(err, r.backup.Bytes)
	}
	for _, w := range checked.Warnings {
		g.note("warning: %s", w)
	}
	if lost := g.losses(ctx, r.backup, checked); lost != "" {
		g.note("%s", lost)
	}
	return nil
}

func (g *gate) fits(ctx context.Context, size int64, expanded uint64, o client.RestoreOptions) (api.RestoreResponse, error) {
	return g.CheckRestore(ctx, uint64(size), expanded, o) //nolint:gosec // a size
}

// admit takes the steps before the upload.
func (g *gate) admit(ctx context.Context, r *replacement) error {
	if err := g.check(ctx, r); err != nil {
		return err
	}
	if g.asks() {
		if err := g.ask(ctx, r); err != nil {
			return err
		}
	}
	if !g.saves() {
		return nil
	}
	saved, err := g.save(ctx, r)
	switch {
	case errors.Is(err, client.ErrForbidden):
		return fmt.Errorf("%s; nothing was changed", cause(err))
	case err != nil:
		return fmt.Errorf("cannot save the current state: %w; nothing was changed: name a new file with -save, or use -no-save", err)
	}
	// The return holds the same two states, but uploads the other one, whose size is known only now.
	if _, err := g.fits(ctx, saved.Bytes, r.backup.ExpandedBytes, client.RestoreOptions{Exact: true}); hasCode(err, "backup_too_large") {
		return g.confirm(ctx, "returning to the saved state needs more memory than a member has: you would have to add memory, or restore the file into a new cluster", g.yes)
	}
	return nil
}

// holdings is what a cluster has.
type holdings struct {
	keys, revision uint64
	leases         int
}

// holdings completes the result of a check.
func (s *session) holdings(ctx context.Context, checked api.RestoreResponse) (h holdings, err error) {
	if h.keys, h.revision, err = s.Count(ctx, client.Prefix(""), client.Linearizable()); err != nil {
		return h, err
	}
	if checked.Leases != nil {
		h.leases = *checked.Leases
	}
	return h, nil
}

// losses says what the cluster loses to a backup, or returns "" if it has nothing.
func (g *gate) losses(ctx context.Context, backup fsm.Description, checked api.RestoreResponse) string {
	h, err := g.holdings(ctx, checked)
	if err != nil { // a restore needs no permission to read
		return "this replaces the cluster's keys, leases and history"
	}
	if h == (holdings{}) {
		return ""
	}
	replaced := fmt.Sprintf("this replaces the cluster's %s and %s", keyCount(h.keys), counted(h.leases, "lease"))
	switch target, err := g.Members(ctx); {
	case err != nil || target.ClusterID != backup.ClusterID:
		replaced = fmt.Sprintf("%s, and discards its whole history, up to revision %d", replaced, h.revision)
	case h.revision > backup.Revision:
		return fmt.Sprintf("%s, and discards its history after revision %d, up to %d", replaced, backup.Revision, h.revision)
	}
	return replaced
}

// ask shows what would change, and asks whether to go on.
func (g *gate) ask(ctx context.Context, r *replacement) error {
	target, err := g.Members(ctx)
	if err != nil {
		return err
	}
	var members []string
	for _, m := range sortedMembers(target.Members) {
		members = append(members, m.ID)
	}
	summary, err := r.summary(ctx)
	if err != nil {
		return err
	}
	_, _ = fmt.Fprintf(g.stderr, "cluster      %s\n%s", clusterName(target.ClusterID, members), summary)
	warning := "this " + g.cmd.Name + " replaces all keys, their history, the leases and the settings"
	if r.options.Access {
		warning += ", and all users, roles and tokens"
	}
	return g.confirm(ctx, warning, false)
}

// clusterName describes a cluster by its id and members, which may come from any file.
func clusterName(id string, members []string) string {
	return escapeUnprintable(fmt.Sprintf("%s (%s)", id, strings.Join(members, ", ")))
}

// undoLoginSuffix follows the name of a saved state in that of the login for its undo.
const undoLoginSuffix = ".login"

// save writes a backup of the present state to a new private file, and tells how to return to it.
func (g *gate) save(ctx context.Context, r *replacement) (d fsm.Description, err error) {
	f, err := g.createSaveFile()
	if err != nil {
		return d, err
	}
	to := bufio.NewWriter(&files.SyncingWriter{File: f})
	d, err = g.encryptedBackup(ctx, to, &g.age, nil)
	if err := files.Finish(f, cmp.Or(err, to.Flush())); err != nil {
		return d, err
	}
	if r.undoLogin != nil {
		if _, err := logins.Save(f.Name()+undoLoginSuffix, *r.undoLogin); err != nil {
			return d, err
		}
	}
	g.note("saved the present state, %s at revision %d; to return to it, run:\n  %s", keyCount(d.Keys), d.Revision, g.undoCommand(r, f.Name()))
	g.note("that file holds all values, including secrets, and a purge cannot reach it: delete it when you no longer need it")
	if r.undoLogin != nil {
		g.note("that command uses a new login with the role root, which is valid for a day or until that user's password changes; after that, log in and omit -login; to end it sooner, run keyval logout -login %s", shellword.Quote(fullName(f.Name()+undoLoginSuffix)))
	}
	return d, nil
}

// undoCommand returns the command line that restores a saved state. It may be run in another shell, so it
// names the cluster and the files that this command took from the environment or a login.
func (g *gate) undoCommand(r *replacement, file string) string {
	words := []string{"keyval", "restore", "-exact"}
	if r.users {
		words = append(words, "-access")
	}
	words = append(words, g.endpointsFlag())
	repeated := []string{"o", "passphrase-file", "identity"}
	for _, f := range new(session).connectionSettings() {
		repeated = append(repeated, f.Name)
	}
	for _, f := range g.cmd.Flags {
		switch {
		case f.Name == "login" && r.undoLogin != nil:
			words = append(words, "-login", shellword.Quote(fullName(file+undoLoginSuffix)))
		case f.Chosen() && f.Name != "endpoints" && slices.Contains(repeated, f.Name):
			words = append(words, flagText(f))
		}
	}
	return strings.Join(append(words, shellword.Quote(fullName(file))), " ")
}

func (g *gate) createSaveFile() (*os.File, error) {
	if g.saveTo == "" {
		return os.CreateTemp(".", "keyval-before-"+g.cmd.Name+"-"+time.Now().Format(fileTime)+"-*.backup")
	}
	f, err := os.OpenFile(g.saveTo, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, cannotWrite(g.saveTo, err)
	}
	return f, nil
}

// replace uploads a backup and restores it. The remedy is for an unknown outcome.
func (g *gate) replace(ctx context.Context, r *replacement, backup io.Reader, remedy string) (revision uint64, err error) {
	revision, err = g.Restore(ctx, backup, r.options)
	if errors.Is(err, client.ErrUnknownOutcome) {
		remedy = "when it is available, " + remedy
		if r.options.Access && errors.Is(err, client.ErrUnauthorized) {
			remedy = "it probably did, and that has ended your login: log in as one of the restored users, and check the data"
		}
		return 0, cmdline.ExitError{Code: exitUnknown, Err: fmt.Errorf(
			"the cluster received all the data, but did not confirm that it replaced its state: %s; %s", cause(err), remedy)}
	}
	return revision, explainRefusal(err, r.backup.Bytes)
}

// explainRefusal rewords the cluster's refusal of a backup. Its size is 0 if unknown.
func explainRefusal(err error, size int64) error {
	switch {
	case hasCode(err, "quota_exceeded") && size > 0:
		return errExceedsQuota(size)
	case hasCode(err, "no_root"):
		return errNotRootInBackup
	}
	return err
}

func hasCode(err error, code string) bool {
	refused, ok := errors.AsType[*client.Error](err)
	return ok && refused.Code == code
}

// keyChanges counts what a replacement does to the keys.
type keyChanges struct{ added, changed, deleted, same uint64 }

func (c keyChanges) String() string {
	return fmt.Sprintf("add %s, change %d, delete %d and keep %d", keyCount(c.added), c.changed, c.deleted, c.same)
}

func (c keyChanges) fields(access []accessdiff.Change) fields {
	return fields{"added": c.added, "changed": c.changed, "deleted": c.deleted, "kept": c.same, "access_changes": access, "dry_run": true}
}

// printDryRun prints how a restore or an import would change the cluster's keys.
func (s *session) printDryRun(c keyChanges, access []accessdiff.Change) error {
	return s.result(c.fields(access), fmt.Sprintf("would %v; nothing was changed", c))
}
