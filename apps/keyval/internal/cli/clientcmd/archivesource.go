package clientcmd

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/archive"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/sizing"
	"github.com/forkbikash/keyval/client/api"
	corecommand "github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// archiveSource is the flags with which restore, backup and revert take a state from an archive.
type archiveSource struct {
	flag          *cmdline.Setting
	url, timeline string
	at            momentFlag
	opened        *archive.Archive // by restore
}

func (f *archiveSource) settings() []*cmdline.Setting {
	f.flag = &cmdline.Setting{
		Name: "archive", Arg: "URL", NoEnv: true, Usage: "read from this archive, which keyval archive run has written",
		Parse: cmdline.Text(&f.url, cmdline.AnyText), // an error here would print credentials in the URL
	}
	return []*cmdline.Setting{f.flag, f.timelineSetting()}
}

func (f *archiveSource) timelineSetting() *cmdline.Setting {
	return &cmdline.Setting{
		Name: "timeline", Arg: "ID", NoEnv: true, Usage: "the timeline or cluster in the archive, as keyval archive list shows it",
		Parse: cmdline.Text(&f.timeline, cmdline.AnyText),
	}
}

func (f *archiveSource) settingsWithAt() []*cmdline.Setting {
	f.at.strict = true
	return append(f.settings(), f.at.setting("at", "the time or revision in the archive, such as 'yesterday 17:42' or r123; the default is the newest"))
}

func (f *archiveSource) given() bool { return f.flag.Given() }

// check refuses flags that have no effect without -archive.
func (f *archiveSource) check(cmd *cmdline.Command, flags ...string) error {
	for _, name := range append(flags, "-timeline") {
		if !f.given() && cmd.Flag(name).Given() {
			return cmdline.Usagef("%s needs -archive URL", name)
		}
	}
	return nil
}

// restore builds the selected state in memory.
func (f *archiveSource) restore(ctx context.Context, s *session, keys *ageOptions) (r archive.Restored, err error) {
	a, err := s.openArchive(ctx, f.url, keys)
	if err != nil {
		return r, err
	}
	f.opened = a
	for _, known := range a.Ranges() {
		if err := f.at.checkNumber(known.LastRevision); err != nil {
			return r, err
		}
	}
	target := archive.Target{Timeline: f.timeline, Time: f.at.time}
	if f.at.given() && f.at.time.IsZero() {
		target.Revision = &f.at.revision
	}
	if r, err = a.Restore(ctx, target); err != nil {
		return r, err
	}
	switch {
	case !f.at.given():
		s.note("the archive ends at %s, with r%d", zonedTime(r.End), r.State.Revision())
	case target.Revision == nil:
		s.note("at %s, the archive has r%d", zonedTime(f.at.time), r.State.Revision())
	}
	for _, w := range r.Warnings {
		s.note("warning: %s", w)
	}
	return r, nil
}

// save writes the selected state to a backup file. Without a key of its own, that gets the archive's.
func (f *archiveSource) save(ctx context.Context, s *session, file string, keys, to *ageOptions) error {
	defer sizing.PaceCommand()()
	if to.passphrase == "" && to.recipient == "" {
		to = keys
	}
	if to.identity != "" {
		s.note("the backup is encrypted with the archive's key: restore it with -identity, or decrypt it with age")
	}
	return s.makeBackup(ctx, file, func(w io.Writer) (d fsm.Description, err error) {
		r, err := f.restore(ctx, s, keys)
		if err != nil {
			return d, err
		}
		encrypted, err := to.encrypt(ctx, s, w)
		if err != nil {
			return d, err
		}
		d, err = describeWritten(func(parser io.Writer) error { return writeState(io.MultiWriter(encrypted, parser), r.State) })
		return d, cmp.Or(err, encrypted.Close())
	})
}

// nameArchive makes a replayed state know its archive, so that a cluster that is rebuilt from it expects an
// archiver. A state from before the archiver's first report does not.
func (r *restorer) nameArchive(ctx context.Context) {
	at, err := parseArchiveURL(r.from.url)
	state := r.replayed.State
	if err != nil || len(state.Archives()) > 0 || r.ownsReplayed(ctx) {
		return
	}
	index, term := state.Index()
	report := corecommand.ReportArchive(&commandpb.Archive{Name: at.String()})
	state.ApplyEntry(fsm.Entry{Index: index, Term: term, Time: state.Time(), Commands: []*commandpb.Command{report}}, nil) // an older format refuses it
}

func (r *restorer) ownsReplayed(ctx context.Context) bool {
	target, err := r.Members(ctx)
	return err == nil && target.ClusterID == r.replayed.Cluster
}

// noteChoice keeps the entries after -at from being reported as lost.
func (r *restorer) noteChoice(ctx context.Context) {
	if !r.from.at.given() {
		return
	}
	target, err := r.Members(ctx)
	if err == nil {
		err = r.from.opened.NoteChoice(ctx, r.replayed, target.ClusterID)
	}
	if err != nil {
		r.note("if this cluster is archived there, keyval doctor will report the archive's later entries until you run keyval archive verify -accept-loss: %s", cause(err))
	}
}

// noteRolledBackAccess warns that a restore without -access leaves the users of rolled-back disks. Unlike after
// a recovery, the cluster cannot tell that later.
func (r *restorer) noteRolledBackAccess(ctx context.Context) {
	if !r.from.given() || r.options.Access || r.backup.Users == 0 {
		return
	}
	archives, _ := r.Archives(ctx) // the restore reports an unreachable cluster
	lacked := func(a api.ArchiveStatus) bool { return a.Earlier.Timeline == r.replayed.Timeline }
	if slices.ContainsFunc(archives, lacked) && r.ownsReplayed(ctx) {
		r.note("warning: without -access, users and tokens that were revoked in this timeline stay valid, and keyval doctor no longer reports that")
	}
}

// noteArchives names the archives of the cluster that is being rebuilt from a backup file.
func (r *restorer) noteArchives(ctx context.Context) {
	if r.from.given() || len(r.backup.Archives) == 0 {
		return
	}
	if target, err := r.Members(ctx); err == nil && target.ClusterID == r.backup.ClusterID {
		return
	}
	for _, name := range r.backup.Archives {
		r.note("the backup's cluster had an archive, which may go beyond r%d: check it with keyval archive list %s", r.backup.Revision, shellword.Quote(name))
	}
}
