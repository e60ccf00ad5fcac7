package clientcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/etcdsource"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
)

// changesUsers reports whether importAccess may add users or roles.
func (i *etcdImport) changesUsers(ctx context.Context) bool {
	if self, err := i.Self(ctx); err != nil || self.Enforced && !slices.Contains(self.Roles, access.Root) {
		return false
	}
	there, err := i.source.Access(ctx)
	return err == nil && len(there.Users)+len(there.Roles) > 0
}

// importAccess adds etcd's users and roles to the cluster. It leaves existing ones unchanged, since
// an administrator may have given them different permissions.
func (i *etcdImport) importAccess(ctx context.Context) error {
	there, err := i.source.Access(ctx)
	if errors.Is(err, etcdsource.ErrDenied) {
		i.note("skipped etcd's users and roles: only its root user can read them")
		return nil
	}
	if err != nil {
		return fmt.Errorf("the keys were imported, but etcd's users could not be read: %w", err)
	}
	if len(there.Users)+len(there.Roles) == 0 {
		return nil
	}
	i.completeAccess(&there)
	roles, users, err := i.present(ctx)
	if rules := i.extras.rules; err == nil && rules != nil { // they came with the keys
		err = i.line(fmt.Sprintf("imported %s, %s and %s", counted(len(there.Users), "user"), counted(len(there.Roles), "role"), counted(len(rules.Tokens()), "token")))
	} else if err == nil {
		err = i.addAccess(ctx, there, roles, users)
	}
	if err != nil {
		return fmt.Errorf("the keys were imported, but not all of etcd's users: %w", err)
	}
	if here, err := i.Access(ctx); there.Enforced && err == nil && !here.Enforced {
		i.note("etcd requires authentication, but this cluster does not: any client can do anything until you run keyval access enable")
	}
	return nil
}

// present returns the cluster's roles and users by name.
func (i *etcdImport) present(ctx context.Context) (roles map[string]api.Role, users map[string]api.User, err error) {
	roles, users = map[string]api.Role{}, map[string]api.User{}
	allRoles, err := i.Roles(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, r := range allRoles {
		roles[r.Name] = r
	}
	allUsers, err := i.Users(ctx)
	for _, u := range allUsers {
		users[u.Name] = u
	}
	return roles, users, err
}

// accessReport is the outcome of importing etcd's users and roles.
type accessReport struct {
	roles, users, passwords int      // how many were added
	other, without, invalid []string // differ from etcd, have no password, or have invalid names
	refusal                 string   // why the last invalid name was rejected
}

// refused records err and returns true if err rejects a name. The cluster has the last word: it
// rejects colons while a member runs an older release.
func (r *accessReport) refused(what, name string, err error) bool {
	var problem *client.Error
	switch {
	case errors.Is(err, access.ErrName):
		r.refusal = access.ErrName.Error()
	case errors.As(err, &problem) && problem.Code == "invalid_name":
		r.refusal = strings.TrimSuffix(problem.Detail, "; nothing was changed")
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
		u.Roles = slices.DeleteFunc(u.Roles, func(name string) bool { return left[name] })
		if err := i.addUser(ctx, u, users, &report); err != nil && !report.refused("user", u.Name, err) {
			return fmt.Errorf("user %s: %w", u.Name, err)
		}
	}
	return i.reportAccess(&report)
}

func (i *etcdImport) addRole(ctx context.Context, r api.Role, present map[string]api.Role, report *accessReport) error {
	slices.SortFunc(r.Permissions, func(a, b api.Permission) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	if here, found := present[r.Name]; found {
		if !reflect.DeepEqual(here.Permissions, r.Permissions) {
			report.other = append(report.other, "role "+r.Name)
		}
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
	slices.Sort(u.Roles)
	if here, found := present[u.Name]; found {
		if !slices.Equal(here.Roles, u.Roles) {
			report.other = append(report.other, "user "+u.Name)
		}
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
	if u.Hash == "" && !u.NoPassword {
		report.without = append(report.without, u.Name)
	}
	return nil
}

func (i *etcdImport) reportAccess(r *accessReport) error {
	if len(r.other) > 0 {
		i.note("kept these existing users and roles, whose permissions differ from those in etcd: %s", strings.Join(r.other, ", "))
	}
	if len(r.without) > 0 {
		i.note("these users have no password, since only a snapshot file contains passwords: %s. Set one with keyval user passwd NAME", strings.Join(r.without, ", "))
	}
	if len(r.invalid) > 0 {
		i.note("skipped %s. Rename them in etcd, or create them here under other names (%s)", strings.Join(r.invalid, ", "), r.refusal)
	}
	if r.users+r.roles+r.passwords == 0 {
		return nil
	}
	text := fmt.Sprintf("imported %s and %s", counted(r.users, "user"), counted(r.roles, "role"))
	if r.passwords > 0 {
		text += fmt.Sprintf(", and %s for users who had none", counted(r.passwords, "password"))
	}
	return i.line(text)
}
