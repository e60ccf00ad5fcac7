package clientcmd

// This file says how a restore changes access, and keeps its undo possible. Imports share the notes.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/accessdiff"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	logcommand "github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
)

const accessNotCompared = "users, roles and tokens stay unchanged, and were not compared: that requires the role root"

func (s *session) noteAccess(changes []accessdiff.Change) {
	for _, c := range changes {
		s.note("access: %v", c)
	}
}

// noteUnprotected warns if keys that needed a login in source, etcd or a backup, will need none.
func (s *session) noteUnprotected(source string, there, here bool) {
	if there && !here {
		s.note("%s requires authentication, but this cluster does not: any client can do anything until you run keyval access enable", source)
	}
}

// noteRevivedCA warns that a rebuilt cluster may have a CA that its predecessor had replaced. former is
// the fingerprint of the predecessor's CA in source, or "" if that is unknown. No backup can tell for
// sure: it names only one CA, and may be older than the replacement.
func (s *session) noteRevivedCA(ctx context.Context, source, former string) error {
	e, err := s.Encryption(ctx)
	// Only a cluster's first CA can derive from a secret. A later one comes with a cross-signed copy.
	if err != nil || strings.Count(e.Authorities, "BEGIN CERTIFICATE") != 1 {
		return err
	}
	current, err := authorityIn(e.Authorities)
	const remedy = "replace it again with keyval cert rotate DIR on a node's machine"
	switch {
	case err != nil:
		return err
	case former == current:
		s.note("this cluster has the same CA as the %s; if you replaced that CA later, %s", source, remedy)
	case former == "":
		s.note("if this cluster was started with the secret of a CA that you had replaced, that secret admits nodes again: %s", remedy)
	default:
		s.note("warning: the %s's cluster had another CA; if this one was started with that cluster's secret from keyval token new, "+
			"the replaced CA is back, and every machine with the secret can join and read all data: %s", source, remedy)
	}
	return nil
}

// announceAccess names who gains, loses or keeps access through the restore.
func (r *restorer) announceAccess(ctx context.Context, self api.Self) error {
	if err := r.checkStaysRoot(self); err != nil {
		return err
	}
	target, err := r.Members(ctx)
	if err == nil && target.ClusterID != r.backup.ClusterID && r.backup.Authority != "" {
		err = r.noteRevivedCA(ctx, "backup", r.backup.Authority)
	}
	if err != nil {
		return err
	}
	r.noteUnprotected("the backup's cluster", r.backup.Access.Enforced, self.Enforced)
	now, err := r.AccessRules(ctx)
	switch {
	case errors.Is(err, client.ErrForbidden) && !r.options.Access:
		r.note(accessNotCompared)
		return nil
	case err == nil && r.options.Access && now.Enforced:
		err = r.prepareUndo(ctx, self, now)
	}
	if err != nil {
		return err
	}
	r.changes = r.compareAccess(now)
	r.noteAccess(r.changes)
	if r.options.Access && slices.ContainsFunc(now.Tokens, func(t api.Token) bool { return t.Kind == api.TokenJoin && validAt(t, time.Now()) }) {
		r.note("warning: this restore revokes all join tokens: if your nodes keep one to join again after losing their data, " +
			"replace it afterwards with a new one from keyval token join")
	}
	switch {
	case len(r.changes) > 0 && !r.options.Access:
		r.note("users, roles and tokens stay unchanged: add -access to restore the backup's")
	case slices.ContainsFunc(r.changes, func(c accessdiff.Change) bool { return c.Change == accessdiff.Gains }):
		r.note("warning: these gains include any access that was revoked after the backup: revoke it again after the restore")
	}
	return nil
}

func (r *restorer) compareAccess(now client.AccessRules) []accessdiff.Change {
	then := accessdiff.FromRecords(*r.backup.Access)
	if !r.options.Access {
		return accessdiff.Compare(now, now, then)
	}
	then = accessdiff.Restored(then)
	return accessdiff.Compare(now, then, then)
}

// recheckAccess refuses to undo a revocation that was made while the command asked or saved.
func (r *restorer) recheckAccess(ctx context.Context) error {
	if !r.options.Access || !r.inspects() {
		return nil
	}
	now, err := r.AccessRules(ctx)
	if err != nil {
		return err
	}
	if err := accessdiff.CheckAnnounced(r.changes, r.compareAccess(now)); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	return nil
}

// prepareUndo warns if the restore ends the command's own token. If an undo will be printed, it adds a
// login for that.
func (r *restorer) prepareUndo(ctx context.Context, self api.Self, now client.AccessRules) error {
	to, err := r.route(ctx, r.endpoints)
	if err != nil || to.login == nil { // a certificate names its user, who is root in the backup too
		return err
	}
	if id, _, _ := credentials.ParseToken(to.login.Token); accessdiff.Survives(id, now, accessdiff.FromRecords(*r.backup.Access)) {
		return nil
	}
	r.note("warning: this restore ends your login. Afterwards, log in with a password from the backup, or use one of its logins or token files if this cluster has the same CA. "+
		"If you have none, set a password on a node's machine: keyval user passwd -endpoints HOST:PORT -ca DIR/security/ca.crt -cert DIR/security/node.crt -key DIR/security/node.key %s", shellword.Quote(self.Name))
	switch {
	case r.backup.ExpandedBytes > maxPreviewBytes || r.cmd.Flag("-cert").Chosen(): // -cert ignores logins
		r.note("warning: to undo this restore, you must first log in that way, as a user who is root both now and in the backup")
	case r.dryRun:
		r.note("if the restore saves the present state, %v also gains a login for the undo, which is valid for a day", accessdiff.User(self.Name))
	case r.saves():
		return r.addUndoLogin(ctx, client.Login{Endpoints: r.endpoints, Authority: to.login.Authority, CA: to.login.CA, User: self.Name})
	}
	return nil
}

// undoLoginTTL is the lifetime of the login for an undo.
const undoLoginTTL = 24 * time.Hour

// addUndoLogin continues with a copy of the backup that has a new token for l. The command's own token
// must end like any other that the backup lacks, and its id may be taken there.
func (r *restorer) addUndoLogin(ctx context.Context, l client.Login) (err error) {
	if l.Authority == "" && l.CA == "" {
		if l.CA, err = r.tls.Authorities(); err != nil {
			return err
		}
	}
	state, err := r.load(ctx)
	if err != nil {
		return err
	}
	user, found := state.Access().User(l.User)
	if !found {
		return errNotRootInBackup
	}
	secret, hash := credentials.NewSecret()
	now, last := time.Now(), state.Summary()
	l.Ends = new(now.Add(undoLoginTTL))
	added := state.ApplyEntry(fsm.Entry{Index: last.Index, Term: last.Term, Commands: []*pb.Command{logcommand.AddToken(&pb.Token{
		User: user.ID(), Kind: pb.Token_KIND_LOGIN, Name: "undo", SecretHash: hash, CreatedMs: now.UnixMilli(), EndsMs: l.Ends.UnixMilli(),
	})}}, nil)[0]
	l.Token = credentials.FormatToken(added.ID, secret)
	r.backup, err = describeWritten(func(parser io.Writer) error { return writeState(parser, state) })
	if err := cmp.Or(added.Err, err); err != nil {
		return fmt.Errorf("cannot add a login for the undo: %w; nothing was changed: take a backup yourself, and use -no-save", err)
	}
	r.built.state = state
	r.file, r.undoLogin = &unchangedFile{file: &r.built, hash: sha256.New()}, &l
	return nil
}
