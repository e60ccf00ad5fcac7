package transfer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/accessdiff"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/replace"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsource"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/httpapi"
)

// accessPlan is what an import does with etcd's users and roles.
type accessPlan struct {
	announced bool
	there     etcdsource.Access // as announced

	// The outcome, which follows that of the keys.
	summary string
	err     error
}

// announceAccess decides whether the import adds etcd's users and roles, and names who gains access, and
// whose access will differ from that in etcd.
func (i *etcdImport) announceAccess(ctx context.Context) error {
	i.plan.announced = true
	there, err := i.source.Access(ctx)
	empty := len(there.Users)+len(there.Roles) == 0
	switch denied := errors.Is(err, etcddata.ErrDenied); {
	case denied && i.etcdFlags.access:
		return errors.New("only etcd's root user can read its users and roles; nothing was changed: name that user with -from-user, or omit -access")
	case denied:
		i.Note("skipped etcd's users and roles: only its root user can read them")
		here, err := i.Access(ctx)
		replace.NoteUnprotected(i.Session, "etcd", err == nil, here.Enforced)
		return nil
	case err != nil:
		return fmt.Errorf("cannot read etcd's users: %w; nothing was changed", err)
	case empty && i.partial():
		i.replacement.Changes = []accessdiff.Change{}
		return nil
	}
	now, err := i.AccessRules(ctx)
	forbidden := errors.Is(err, client.ErrForbidden)
	withheld := i.declinesAccess() || i.partial() && (now.Enforced || forbidden) && !i.etcdFlags.access
	switch {
	case forbidden && i.etcdFlags.access:
		return replace.ErrAccessNeedsRoot("import")
	case forbidden:
		if i.Note(replace.AccessNotCompared); !empty && !withheld {
			i.plan.err = err
		}
		return nil
	case err != nil:
		return err
	}
	if i.replacement.Users = !empty && !withheld; i.replacement.Users {
		i.completeAccess(&there)
	}
	i.plan.there = there
	i.replacement.Changes = i.compareAccess(now)
	replace.NoteAccess(i.Session, i.replacement.Changes)
	if withheld && !empty {
		i.Note("this import changes no access: to add etcd's users, roles and passwords, use -access")
	}
	replace.NoteUnprotected(i.Session, "etcd", there.Enforced, now.Enforced)
	return nil
}

// compareAccess predicts the effect of the import on a cluster with the given rules.
func (i *etcdImport) compareAccess(now client.AccessRules) []accessdiff.Change {
	after := now
	switch {
	case i.extras.rules != nil:
		after = accessdiff.Restored(accessdiff.FromRecords(i.extras.rules.Records()))
	case i.replacement.Users:
		after = withEtcdAccess(now, i.plan.there)
	}
	source := i.sourceRules(i.plan.there, after)
	changes := accessdiff.Compare(now, after, source)
	if !i.partial() {
		return changes
	}
	// Users and roles that etcd does not know are expected to stay.
	roles, users := byName(source)
	return slices.DeleteFunc(changes, func(c accessdiff.Change) bool {
		_, known := users[c.Name]
		if c.Subject == accessdiff.Role(c.Name) {
			_, known = roles[c.Name]
		}
		return c.Change == accessdiff.Keeps && !known
	})
}

// withEtcdAccess returns the rules that [etcdImport.addAccess] makes of now.
func withEtcdAccess(now client.AccessRules, there etcdsource.Access) client.AccessRules {
	invalid := func(name string) bool { return access.CheckName(name) != nil }
	roles, users := byName(now)
	passwords := map[string]string{}
	maps.Copy(passwords, now.PasswordIDs)
	for _, r := range there.Roles {
		if _, found := roles[r.Name]; !found && !invalid(r.Name) {
			roles[r.Name] = r
		}
	}
	for _, u := range there.Users {
		here, found := users[u.Name]
		if !found {
			here = api.User{Name: u.Name, Roles: slices.DeleteFunc(slices.Clone(u.Roles), invalid)}
		}
		if !here.HasPassword {
			here.HasPassword, passwords[u.Name] = u.Hash != "", access.PasswordID(u.Hash)
		}
		if !invalid(u.Name) {
			users[u.Name] = here
		}
	}
	now.Roles, now.Users, now.PasswordIDs = slices.Collect(maps.Values(roles)), slices.Collect(maps.Values(users)), passwords
	return now
}

// sourceRules returns etcd's access, for a comparison with the rules here.
func (i *etcdImport) sourceRules(there etcdsource.Access, here client.AccessRules) client.AccessRules {
	if e := i.extras.Extras; e != nil && e.Access != nil {
		own := accessdiff.Restored(accessdiff.FromRecords(*e.Access))
		for _, u := range there.Users { // the snapshot has two hashes of a password
			if id := access.PasswordID(u.Hash); id != "" && id == here.PasswordIDs[u.Name] {
				own.PasswordIDs[u.Name] = id
			}
		}
		return own
	}
	_, users := byName(here)
	r := client.AccessRules{Roles: there.Roles, PasswordIDs: map[string]string{}}
	for _, u := range there.Users {
		has, id := u.Hash != "", access.PasswordID(u.Hash)
		if hidesPassword(u) {
			has, id = users[u.Name].HasPassword, here.PasswordIDs[u.Name]
		}
		r.Users, r.PasswordIDs[u.Name] = append(r.Users, api.User{Name: u.Name, Roles: u.Roles, HasPassword: has}), id
	}
	return r
}

// hidesPassword reports whether etcd has not revealed a user's password.
func hidesPassword(u etcdsource.User) bool { return u.Hash == "" && !u.NoPassword }

func byName(r client.AccessRules) (roles map[string]api.Role, users map[string]api.User) {
	roles, users = map[string]api.Role{}, map[string]api.User{}
	for _, role := range r.Roles {
		roles[role.Name] = role
	}
	for _, u := range r.Users {
		users[u.Name] = u
	}
	return roles, users
}

// importAccess adds the users and roles that were announced. It leaves the permissions of existing ones
// unchanged, since an administrator may have chosen them.
func (i *etcdImport) importAccess(ctx context.Context) {
	p := &i.plan
	if !i.replacement.Users {
		return
	}
	if rules := i.extras.rules; rules != nil { // they came with the keys
		p.summary = fmt.Sprintf("imported %s, %s and %s", session.Counted(len(p.there.Users), "user"), session.Counted(len(p.there.Roles), "role"), session.Counted(len(rules.Tokens()), "token"))
		return
	}
	now, err := i.AccessRules(ctx)
	if err == nil {
		err = accessdiff.CheckAnnounced(i.replacement.Changes, i.compareAccess(now))
	}
	if p.err = err; err == nil {
		roles, users := byName(now)
		p.err = i.addAccess(ctx, p.there, roles, users)
	}
}

// finishAccess reports the outcome of [etcdImport.importAccess].
func (i *etcdImport) finishAccess() error {
	switch {
	case i.plan.err != nil:
		return fmt.Errorf("the keys were imported, but not all of etcd's users: %w", i.plan.err)
	case i.plan.summary != "":
		return i.Line(i.plan.summary)
	}
	return nil
}

// verifyAccess reads the users and roles of both sides again. It returns why they are not equal, or "".
func (i *etcdImport) verifyAccess(ctx context.Context) string {
	there, err := i.source.Access(ctx)
	var here client.AccessRules
	if err == nil {
		here, err = i.AccessRules(ctx)
	}
	if err != nil {
		return "users and roles were not compared: " + session.Cause(err)
	}
	if i.extras.Extras == nil && slices.ContainsFunc(there.Users, hidesPassword) {
		i.Note("passwords were not compared, since only a snapshot file contains them")
	}
	var differing []string
	for _, s := range accessdiff.Differing(here, i.sourceRules(there, here)) {
		if s != accessdiff.User(authority.RootUser) || len(there.Users) > 0 { // a secured cluster has that user in any case
			differing = append(differing, s.String())
		}
	}
	if len(differing) == 0 {
		return ""
	}
	return "access differs for " + strings.Join(differing, ", ")
}

// accessReport is the outcome of importing etcd's users and roles.
type accessReport struct {
	roles, users, passwords int      // how many were added
	without, invalid        []string // have no password, or have invalid names
	refusal                 string   // why the last invalid name was rejected
}

// refused records err and returns true if err rejects a name. The cluster has the last word.
func (r *accessReport) refused(what, name string, err error) bool {
	var problem *client.Error
	switch {
	case errors.Is(err, access.ErrName):
		r.refusal = access.ErrName.Error()
	case errors.As(err, &problem) && problem.Code == api.CodeInvalidName:
		r.refusal = strings.TrimSuffix(problem.Detail, httpapi.AdviceUnchanged)
	default:
		return false
	}
	r.invalid = append(r.invalid, fmt.Sprintf("%s %q", what, name))
	return true
}

func (i *etcdImport) addAccess(ctx context.Context, there etcdsource.Access, roles map[string]api.Role, users map[string]api.User) error {
	var report accessReport
	left := map[string]bool{} // roles that were not imported
	for _, r := range there.Roles {
		err := i.addRole(ctx, r, roles, &report)
		if left[r.Name] = report.refused("role", r.Name, err); err != nil && !left[r.Name] {
			return fmt.Errorf("role %s: %w", r.Name, err)
		}
	}
	for _, u := range there.Users {
		u.Roles = slices.DeleteFunc(slices.Clone(u.Roles), func(name string) bool { return left[name] })
		if err := i.addUser(ctx, u, users, &report); err != nil && !report.refused("user", u.Name, err) {
			return fmt.Errorf("user %s: %w", u.Name, err)
		}
	}
	i.plan.summary = i.reportAccess(&report)
	return nil
}

func (i *etcdImport) addRole(ctx context.Context, r api.Role, present map[string]api.Role, report *accessReport) error {
	if _, found := present[r.Name]; found {
		return nil
	}
	if err := access.CheckName(r.Name); err != nil {
		return err
	}
	if err := i.AddRole(ctx, r); err != nil {
		return err
	}
	report.roles++
	return nil
}

func (i *etcdImport) addUser(ctx context.Context, u etcdsource.User, present map[string]api.User, report *accessReport) error {
	if here, found := present[u.Name]; found {
		if here.HasPassword || u.Hash == "" {
			return nil
		}
		report.passwords++ // the user was imported earlier from a running etcd
		return i.SetPassword(ctx, u.Name, api.Password{PasswordHash: u.Hash})
	}
	if err := access.CheckName(u.Name); err != nil {
		return err
	}
	if err := i.AddUser(ctx, api.NewUser{Name: u.Name, Roles: u.Roles, PasswordHash: u.Hash}); err != nil {
		return err
	}
	report.users++
	if hidesPassword(u) {
		report.without = append(report.without, u.Name)
	}
	return nil
}

// reportAccess prints what is left to do, and returns a summary of what was added, or "".
func (i *etcdImport) reportAccess(r *accessReport) string {
	if len(r.without) > 0 {
		i.Note("these users have no password, since only a snapshot file contains passwords: %s. Set one with keyval user passwd NAME", strings.Join(r.without, ", "))
	}
	if len(r.invalid) > 0 {
		i.Note("skipped %s. Rename them in etcd, or create them here under other names (%s)", strings.Join(r.invalid, ", "), r.refusal)
	}
	if r.users+r.roles+r.passwords == 0 {
		return ""
	}
	text := fmt.Sprintf("imported %s and %s", session.Counted(r.users, "user"), session.Counted(r.roles, "role"))
	if r.passwords > 0 {
		text += fmt.Sprintf(", and %s for users who had none", session.Counted(r.passwords, "password"))
	}
	return text
}
