package clientcmd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/dirsync"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/fsm"
)

const restoreAbout = `Atomically replaces the cluster's keys, history, leases and settings with those of the backup; until
then the cluster serves its current data. It keeps its members, and its users unless you pass -access.
The file must fit the cluster's quota, which the backup's quota then replaces. To create a new
cluster from a backup, start a node with an empty directory and restore into it.

At a terminal, it shows what would change and asks. It then saves the current state to a new file in
the current directory, and prints the command that returns to it. With standard input or error
redirected, it does neither, but takes -save. A passphrase or -identity also encrypts the saved file.

Revisions continue above those of the cluster and of the backup. In a new cluster they jump far ahead,
above any that the old one can have reached. Watchers are told that they have missed events, and
sessions expire.
`

// restorer is one run of keyval restore.
type restorer struct {
	*session
	cmd                         *command
	from                        ageOptions
	dryRun, access, yes, noSave bool
	saveTo                      string

	file   *unchangedFile
	backup fsm.Description
	limits clusterLimits // before the restore
}

// restoreCommand is keyval restore.
func restoreCommand() *command {
	r := &restorer{}
	r.cmd = &command{
		name: "restore", args: "FILE", summary: "restore a backup",
		about: restoreAbout,
		settings: append([]*cmdline.Setting{
			{Name: "dry-run", NoEnv: true, Usage: "change nothing; check that the cluster would accept the backup, and count the keys that would be added, changed and deleted", Parse: cmdline.Bool(&r.dryRun)},
			{Name: "access", NoEnv: true, Usage: "also restore the backup's users, roles and tokens", Parse: cmdline.Bool(&r.access)},
			yesSetting(&r.yes),
			{Name: "save", Arg: "FILE", NoEnv: true, Usage: "first save the current state to this new file", Parse: cmdline.Text(&r.saveTo, cmdline.CheckFile)},
			{Name: "no-save", NoEnv: true, Usage: "do not save the current state at a terminal", Parse: cmdline.Bool(&r.noSave)},
		}, r.from.decryptSettings()...),
		run: r.run,
	}
	return r.cmd
}

func (r *restorer) run(ctx context.Context, s *session) error {
	r.session = s
	switch {
	case r.saveTo != "" && (r.noSave || r.dryRun):
		return cmdline.Usagef("-save cannot be combined with -no-save or -dry-run")
	case r.saveTo == stdinName:
		return cmdline.Usagef("-save needs a file, not standard output")
	}
	f, err := s.openTwice(s.args[0])
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // read-only
	r.file = &unchangedFile{file: f, hash: sha256.New()}
	// Reject a corrupt backup before sending anything.
	if r.backup, err = s.describe(ctx, r.file, &r.from); err != nil {
		return fmt.Errorf("%s: %w; nothing was changed", s.args[0], err)
	}
	if r.limits, err = r.readLimits(ctx); err != nil {
		return err
	}
	if r.dryRun {
		return r.evaluate(ctx)
	}
	r.noteLimitChanges()
	if s.questions.OnTerminal() && !r.yes {
		if err := r.ask(ctx); err != nil {
			return err
		}
	} else {
		r.noteOrigin(ctx)
	}
	if r.saveTo != "" || s.questions.OnTerminal() && !r.noSave {
		if err := r.save(ctx); errors.Is(err, client.ErrForbidden) {
			return fmt.Errorf("%s; nothing was changed", cause(err))
		} else if err != nil {
			return fmt.Errorf("cannot save the current state: %w; nothing was changed: name a new file with -save, or use -no-save", err)
		}
	}
	return r.restore(ctx)
}

// evaluate is the dry run. It fails if the restore would.
func (r *restorer) evaluate(ctx context.Context) error {
	self, err := r.Self(ctx)
	if err != nil {
		return err
	}
	if err := r.checkAccepted(ctx, self); err != nil {
		return err
	}
	backup, err := r.load(ctx)
	if err != nil {
		return err
	}
	if err := r.checkStaysRoot(self, backup); err != nil {
		return err
	}
	c, err := r.compare(ctx, backup)
	if err != nil {
		return err
	}
	r.noteOrigin(ctx)
	r.noteLimitChanges()
	r.noteExceeded(backup)
	if r.access {
		r.note("warning: -access replaces all users, roles and tokens with the backup's (users: %d), which may log you out", r.backup.Users)
	}
	return r.printDryRun(c)
}

// noteOrigin warns if the backup is known to be of another cluster.
func (r *restorer) noteOrigin(ctx context.Context) {
	if target, err := r.Members(ctx); err == nil && r.backup.ClusterID != target.ClusterID {
		r.note("warning: the backup is of another cluster, %s", clusterName(r.backup.ClusterID, r.backup.Members))
	}
}

// load reads the backup into memory.
func (r *restorer) load(ctx context.Context) (*fsm.State, error) {
	backup, err := r.reread(ctx)
	if err != nil {
		return nil, err
	}
	return fsm.Restore(backup)
}

// reread returns the backup's plain text from its start.
func (r *restorer) reread(ctx context.Context) (io.Reader, error) {
	if err := r.file.rewind(); err != nil {
		return nil, err
	}
	return r.from.decrypt(ctx, r.session, r.file)
}

// unchangedFile is a file that is read several times. A pass fails at its end if it differs from the
// first, so that only what was verified and confirmed is restored.
type unchangedFile struct {
	file  io.ReadSeeker
	hash  hash.Hash // of the current pass
	first []byte    // nil during the first pass
}

func (f *unchangedFile) Read(b []byte) (int, error) {
	n, err := f.file.Read(b)
	f.hash.Write(b[:n])
	if errors.Is(err, io.EOF) && f.first != nil && !bytes.Equal(f.hash.Sum(nil), f.first) {
		return 0, errors.New("the backup has changed since it was verified; nothing was restored")
	}
	return n, err
}

func (f *unchangedFile) rewind() error {
	if f.first == nil {
		if _, err := io.Copy(io.Discard, f); err != nil {
			return err
		}
		f.first = f.hash.Sum(nil)
	}
	f.hash.Reset()
	_, err := f.file.Seek(0, io.SeekStart)
	return err
}

// ask shows what the restore would do, and asks whether to go on.
func (r *restorer) ask(ctx context.Context) error {
	target, err := r.Members(ctx)
	if err != nil {
		return err
	}
	var members []string
	for _, m := range sortedMembers(target.Members) {
		members = append(members, m.ID)
	}
	origin, warning := "this cluster", "a restore replaces all keys, their history, the leases and the settings"
	if r.backup.ClusterID != target.ClusterID {
		origin = "ANOTHER cluster, " + clusterName(r.backup.ClusterID, r.backup.Members)
	}
	if r.access {
		warning += ", and all users, roles and tokens, which may log you out"
	}
	change, err := r.preview(ctx)
	if err != nil {
		return err
	}
	_, _ = fmt.Fprintf(r.stderr, "cluster      %s\nbackup of    %s\nbackup time  %s\nbackup has   %s at revision %d\nchange       %s\n",
		clusterName(target.ClusterID, members), origin, backupTime(r.backup), keyCount(r.backup.Keys), r.backup.Revision, change)
	return r.confirm(ctx, warning, false)
}

// clusterName describes a cluster by its id and members, which may come from any file.
func clusterName(id string, members []string) string {
	return escapeUnprintable(fmt.Sprintf("%s (%s)", id, strings.Join(members, ", ")))
}

// maxPreviewBytes is the size of the largest backup that is loaded into memory without being asked.
const maxPreviewBytes = 256 << 20

// preview describes how the keys would change, or why that is not known.
func (r *restorer) preview(ctx context.Context) (string, error) {
	if r.backup.Bytes > maxPreviewBytes {
		return "unknown: the backup is large, and only -dry-run compares it", nil
	}
	backup, err := r.load(ctx)
	if err != nil {
		return "", err
	}
	c, err := r.compare(ctx, backup)
	if errors.Is(err, client.ErrForbidden) { // a restore needs no permission to read
		return "unknown: you may not read all keys", nil
	}
	return fmt.Sprintf("add %s, change %d, delete %d and keep %d", keyCount(c.added), c.changed, c.deleted, c.same), err
}

// keyChanges counts what a restore does to the keys.
type keyChanges struct{ added, changed, deleted, same uint64 }

// compare compares the backup with the cluster's keys.
func (r *restorer) compare(ctx context.Context, then *fsm.State) (c keyChanges, err error) {
	for page, err := range r.List(ctx, client.Prefix(""), client.PageSize(pageSize), client.Linearizable()) {
		if err != nil {
			return c, err
		}
		for _, kv := range page.Items {
			switch old, _, found := then.Get([]byte(kv.Key)); {
			case !found:
				c.deleted++
			case string(old.Value) == string(kv.Value):
				c.same++
			default:
				c.changed++
			}
		}
	}
	c.added = then.Keys() - c.same - c.changed
	return c, nil
}

func (c keyChanges) fields() fields {
	return fields{"added": c.added, "changed": c.changed, "deleted": c.deleted, "kept": c.same, "dry_run": true}
}

// printDryRun prints how a restore or an import would change the cluster's keys.
func (s *session) printDryRun(c keyChanges) error {
	return s.result(c.fields(), fmt.Sprintf("would add %s, change %d, delete %d and keep %d; nothing was changed", keyCount(c.added), c.changed, c.deleted, c.same))
}

// save writes a backup of the present state to a new private file, and tells how to return to it.
func (r *restorer) save(ctx context.Context) error {
	f, err := r.createSaveFile()
	if err != nil {
		return err
	}
	to := bufio.NewWriter(&datadir.SyncingWriter{File: f})
	d, err := r.encryptedBackup(ctx, to, &r.from, nil)
	if err := dirsync.Finish(f, cmp.Or(err, to.Flush())); err != nil {
		return err
	}
	undo := slices.Concat([]string{"keyval", r.cmd.name}, r.cmd.givenFlags("yes", "save", "no-save"), []string{shellWord(fullName(f.Name()))})
	r.note("saved the present state, %s at revision %d; to return to it, run:\n  %s", keyCount(d.Keys), d.Revision, strings.Join(undo, " "))
	r.note("that file holds all values, including secrets, and a purge cannot reach it: delete it when you no longer need it")
	return nil
}

func (r *restorer) createSaveFile() (*os.File, error) {
	if r.saveTo == "" {
		return os.CreateTemp(".", "keyval-before-restore-"+time.Now().Format(fileTime)+"-*.backup")
	}
	f, err := os.OpenFile(r.saveTo, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, cannotWrite(r.saveTo, err)
	}
	return f, nil
}

func (r *restorer) restore(ctx context.Context) error {
	backup, err := r.reread(ctx)
	if err != nil {
		return err
	}
	d := r.backup
	show := cmdline.NewProgress(r.stderr, "restoring", uint64(d.Bytes), "bytes") //nolint:gosec // a size
	defer show.End()
	revision, err := r.Restore(ctx, backup, client.RestoreOptions{Access: r.access, Sent: show.Update})
	show.End()
	if refused, ok := errors.AsType[*client.Error](err); ok && refused.Code == "quota_exceeded" {
		return r.errTooLarge()
	} else if ok && refused.Code == "no_root" {
		return errNotRootInBackup
	}
	if err != nil {
		return explainUnknownOutcome(err, "restore it again")
	}
	r.noteExceededNow(ctx, revision)
	users := "kept the existing users"
	if r.access {
		users = "restored the backup's users"
	}
	done := fields{"keys": d.Keys, "backup_revision": d.Revision, "revision": revision, "access": r.access}
	if err := r.result(done, fmt.Sprintf("restored %s from revision %d, at revision %d; %s", keyCount(d.Keys), d.Revision, revision, users)); err != nil || !r.access || d.Users == 0 {
		return err
	}
	r.note("only the backup's logins and tokens are valid now, and its token files work only if this cluster has the same CA: if yours is refused, log in with a password from the backup. " +
		"If root has none, set one on a node's machine: keyval user passwd -endpoints HOST:PORT -ca DIR/security/ca.crt -cert DIR/security/node.crt -key DIR/security/node.key root")
	return nil
}

// explainUnknownOutcome adds remedy to err if it is unknown whether the cluster applied the data that it received.
func explainUnknownOutcome(err error, remedy string) error {
	if !errors.Is(err, client.ErrUnknownOutcome) {
		return err
	}
	return cmdline.ExitError{Code: exitUnknown, Err: fmt.Errorf(
		"the cluster received all the data, but did not confirm that it replaced its state: %s; when it is available, %s", cause(err), remedy)}
}

// openTwice opens a file so that it can be read twice. Standard input or a pipe is copied to a
// private temporary file, which Close removes.
func (s *session) openTwice(name string) (io.ReadSeekCloser, error) {
	from := s.stdin
	if name != stdinName {
		f, err := os.Open(name)
		if err != nil {
			return nil, cmdline.Usagef("%w", err)
		}
		if _, err := f.Seek(0, io.SeekStart); err == nil {
			return f, nil
		}
		defer f.Close() //nolint:errcheck // read-only
		from = f
	}
	f, err := os.CreateTemp("", "keyval-*.backup")
	if err != nil {
		return nil, err
	}
	kept := tempFile{f}
	if _, err = io.Copy(f, from); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(err, kept.Close())
	}
	return kept, nil
}

type tempFile struct{ *os.File }

func (f tempFile) Close() error { return errors.Join(f.File.Close(), os.Remove(f.Name())) }
