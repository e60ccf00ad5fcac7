package clientcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/accessdiff"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/interchange"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/logins"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// accessCommands are keyval access enable, disable and status.
func accessCommands() []*cmdline.Command {
	var yes bool
	formats := []format{formatTable, formatJSON}
	return []*cmdline.Command{
		define(&cmdline.Command{
			Name: "access enable", Summary: "enable authentication and enforce permissions",
			About: cmdline.Prose("Requires a user with the root role, and nodes that authenticate each other: a cluster that\nwas started with -secure or with your own certificates.\n"),
			Flags: []*cmdline.Setting{yesSetting(&yes)},
		}, action{
			formats: formats,
			run:     func(ctx context.Context, s *session) error { return s.enforce(ctx, true, yes) },
		}),
		define(&cmdline.Command{
			Name: "access disable", Summary: "disable authentication and allow all requests",
			Flags: []*cmdline.Setting{yesSetting(&yes)},
		}, action{
			formats: formats,
			run:     func(ctx context.Context, s *session) error { return s.enforce(ctx, false, yes) },
		}),
		define(&cmdline.Command{
			Name: "access status", Summary: "show whether authentication is enabled",
		}, action{
			formats: formats,
			run: func(ctx context.Context, s *session) error {
				a, err := s.Access(ctx)
				if err != nil {
					return err
				}
				return s.access(a)
			},
		}),
	}
}

func (s *session) enforce(ctx context.Context, enforced, yes bool) error {
	now, err := s.Access(ctx)
	if err != nil {
		return err
	}
	var warning string
	switch {
	case enforced && !now.Enforced:
		warning = "this requires a login: clients without a password, a token or a user's certificate will be refused"
	case !enforced && now.Enforced:
		warning = "this turns off authentication: any client can read and write everything"
	}
	if err := s.confirm(ctx, warning, yes); err != nil {
		return err
	}
	if err := s.EnforceAccess(ctx, enforced); err != nil {
		return err
	}
	if enforced && !now.Enforced {
		_, _ = fmt.Fprintf(s.stderr, "Users log in with keyval login %s. Programs need a token: keyval token add -user NAME.\n", s.withScheme("https")[0])
	}
	return s.access(api.Access{Enforced: enforced})
}

func yesSetting(to *bool) *cmdline.Setting {
	return &cmdline.Setting{Name: "yes", NoEnv: true, Usage: "do not ask for confirmation at a terminal", Parse: cmdline.Bool(to)}
}

// confirm prints a warning, unless it is empty, and at a terminal asks whether to continue. It never
// reads the standard input of a script.
func (s *session) confirm(ctx context.Context, warning string, yes bool) error {
	if warning == "" {
		return nil
	}
	_, _ = fmt.Fprintln(s.stderr, "keyval: warning:", warning)
	if yes || !s.questions.OnTerminal() {
		return nil
	}
	return s.askYes(ctx, "Continue with "+s.describeCluster(s.anyStatus(ctx).ClusterID))
}

// askYes returns an error unless the user agrees.
func (s *session) askYes(ctx context.Context, question string) error {
	answer, err := s.questions.Text(ctx, question+" (yes/no)")
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if answer = strings.ToLower(strings.TrimSpace(answer)); err != nil || answer != "yes" && answer != "y" {
		return cmdline.Usagef("not confirmed, so nothing was changed: answer yes, or use -yes")
	}
	return nil
}

func (s *session) access(a api.Access) error {
	switch {
	case s.format == formatJSON:
		return s.json(a)
	case a.Enforced:
		return s.line("authentication is enabled: clients must log in, and permissions are enforced")
	}
	return s.line("authentication is disabled: all requests are allowed")
}

const passwordAbout = `Prompts for the password, or reads it as a line from standard input. It is never an argument, which
other users could read.
`

// roleRoot is the role that has all permissions.
const roleRoot = "root"

// userCommands are keyval user add, delete, list, get, passwd, grant-role and revoke-role.
func userCommands() []*cmdline.Command {
	views := []format{formatTable, formatJSON, formatRaw}
	return []*cmdline.Command{
		addUserCommand(),
		define(&cmdline.Command{
			Name: "user delete", Args: "NAME", Summary: "delete a user and their tokens",
			Aliases: []string{"del", "remove"},
		}, action{
			run: func(ctx context.Context, s *session) error {
				return s.done(s.DeleteUser(ctx, s.args[0]), "deleted user", s.args[0])
			},
		}),
		define(&cmdline.Command{
			Name: "user list", Summary: "list the users",
		}, action{
			formats: views,
			run: func(ctx context.Context, s *session) error {
				all, err := s.Users(ctx)
				if err != nil {
					return err
				}
				return s.users(all, func(u api.User) string { return u.Name })
			},
		}),
		define(&cmdline.Command{
			Name: "user get", Args: "NAME", Summary: "show a user's roles",
		}, action{
			formats: views,
			run: func(ctx context.Context, s *session) error {
				u, err := s.User(ctx, s.args[0])
				if err != nil {
					return err
				}
				return s.users([]api.User{u}, func(u api.User) string { return strings.Join(u.Roles, "\n") })
			},
		}),
		passwdCommand(),
		define(&cmdline.Command{
			Name: "user grant-role", Args: "NAME ROLE", Summary: "grant a role to a user",
			Examples: `
  keyval user grant-role alice shop-writer
`,
		}, action{
			run: func(ctx context.Context, s *session) error {
				return s.done(s.GrantRole(ctx, s.args[0], s.args[1]), "user", s.args[0], "now has the role", s.args[1])
			},
		}),
		define(&cmdline.Command{
			Name: "user revoke-role", Args: "NAME ROLE", Summary: "revoke a role from a user",
		}, action{
			run: func(ctx context.Context, s *session) error {
				return s.done(s.RevokeRole(ctx, s.args[0], s.args[1]), "user", s.args[0], "no longer has the role", s.args[1])
			},
		}),
	}
}

func passwordFileSetting(to *string) *cmdline.Setting {
	return &cmdline.Setting{
		Name: "password-file", Arg: "FILE", NoEnv: true, Usage: "file that contains only the password", Shown: "prompt",
		Parse: cmdline.Text(to, cmdline.CheckFile),
	}
}

func addUserCommand() *cmdline.Command {
	var file string
	var without bool
	var roles []string
	return define(&cmdline.Command{
		Name: "user add", Args: "NAME", Summary: "add a user",
		About: cmdline.Prose(passwordAbout),
		Examples: `
  # Add a person, who is asked for a password.
  keyval user add alice -roles shop-writer

  # Add a user for a program, which will use a token.
  keyval user add shop -roles shop-writer -no-password
`,
		Flags: []*cmdline.Setting{
			passwordFileSetting(&file),
			{Name: "no-password", NoEnv: true, Usage: "the user authenticates only with tokens or a certificate", Parse: cmdline.Bool(&without)},
			{
				Name: "roles", Arg: "ROLE,...", NoEnv: true, Usage: "initial roles of the user", Shown: "none",
				Parse: func(text string) error { roles = strings.Split(text, ","); return nil },
			},
		},
	}, action{
		run: func(ctx context.Context, s *session) (err error) {
			u := api.NewUser{Name: s.args[0], Roles: roles}
			switch {
			case strings.Contains(u.Name, ":") && !without && file == "": // etcdctl takes NAME:PASSWORD
				return cmdline.Usagef("do not put a password after the name, where other users could read it: if the colon is part of the name, use -password-file or -no-password")
			case without && file != "":
				return cmdline.Usagef("-no-password and -password-file are mutually exclusive")
			case !without:
				if u.Password, err = s.newPassword(ctx, file); err != nil {
					return err
				}
			}
			return s.done(s.AddUser(ctx, u), "added user", u.Name)
		},
	})
}

func (s *session) newPassword(ctx context.Context, file string) (string, error) {
	if file != "" {
		return cmdline.SecretFile(file, interchange.AutoText)
	}
	return s.questions.NewSecret(ctx, "new password")
}

func passwdCommand() *cmdline.Command {
	var file string
	return define(&cmdline.Command{
		Name: "user passwd", Args: "[NAME]", Summary: "change a user's password, by default your own",
		About: cmdline.Prose(passwordAbout + "To change your own password, enter the current one first.\n"),
		Flags: []*cmdline.Setting{passwordFileSetting(&file)},
	}, action{
		run: func(ctx context.Context, s *session) error {
			self, err := s.Self(ctx)
			if err != nil {
				return err
			}
			name, p := self.Name, api.Password{}
			if len(s.args) > 0 {
				name = s.args[0]
			}
			if name == "" {
				return cmdline.Usagef("not logged in, since authentication is disabled: use keyval user passwd NAME")
			}
			if self.Name == name && !slices.Contains(self.Roles, roleRoot) {
				if p.Current, err = s.questions.Secret(ctx, "current password"); err != nil {
					return err
				}
			}
			if p.Password, err = s.newPassword(ctx, file); err != nil {
				return err
			}
			err = s.SetPassword(ctx, name, p)
			if p.Current != "" && errors.Is(err, client.ErrForbidden) {
				return cmdline.Usagef("wrong current password: nothing was changed")
			}
			if err == nil && name == self.Name {
				err = s.logInAgain(ctx, name, p.Password)
			}
			return s.done(err, "changed the password of", name)
		},
	})
}

// logInAgain saves a new login if the password change revoked the current one.
func (s *session) logInAgain(ctx context.Context, name, password string) error {
	l := logins.Find(s.logins, s.endpoints)
	if l == nil {
		return nil
	}
	if _, err := s.Self(ctx); !errors.Is(err, client.ErrUnauthorized) {
		return nil
	}
	again := *l
	s.login = nil
	again.Token = ""
	c, err := s.connectAs(again)
	if err != nil {
		return err
	}
	defer c.Close()
	made, err := c.LogIn(ctx, api.Login{Name: name, Password: password})
	if err == nil {
		again.Token, again.Ends = made.Secret, made.Ends
		_, err = logins.Save(s.loginFile, again)
	}
	if err != nil {
		return fmt.Errorf("the password was changed, but you are now logged out: %w", err)
	}
	return nil
}

// users prints users. bare returns the raw format of a user.
func (s *session) users(all []api.User, bare func(api.User) string) error {
	rows := [][]string{{"USER", "ROLES", "PASSWORD"}}
	for _, u := range all {
		password := "no"
		if u.HasPassword {
			password = "yes"
		}
		rows = append(rows, []string{cell(u.Name, len(u.Name)), names(u.Roles), password})
	}
	return show(s, all, bare, rows)
}

// show prints a list in the selected format.
func show[T any](s *session, all []T, bare func(T) string, rows [][]string) error {
	if s.format == formatTable {
		return s.table(rows...)
	}
	for _, one := range all {
		if s.format == formatJSON {
			if err := s.json(one); err != nil {
				return err
			}
		} else if text := bare(one); text != "" {
			if err := s.line(text); err != nil {
				return err
			}
		}
	}
	return nil
}

// names formats a list as a table cell.
func names(all []string) string {
	if len(all) == 0 {
		return "-"
	}
	shown := make([]string, len(all))
	for i, name := range all {
		shown[i] = cell(name, len(name))
	}
	return strings.Join(shown, ",")
}

// done prints words if err is nil, and otherwise returns err.
func (s *session) done(err error, words ...any) error {
	if err != nil {
		return err
	}
	return s.line(words...)
}

const grantAbout = `ACCESS is read, write or readwrite. Without END, the permission covers the single key KEY. With END,
it covers all keys from KEY up to, but not including, END.
`

// roleCommands are keyval role add, delete, list, get, grant-permission and revoke-permission.
func roleCommands() []*cmdline.Command {
	views := []format{formatTable, formatJSON, formatRaw}
	grant, revoke := new(grantFlags), new(grantFlags)
	return []*cmdline.Command{
		define(&cmdline.Command{
			Name: "role add", Args: "NAME", Summary: "add a role with no permissions",
			Examples: `
  keyval role add shop-writer
  keyval role grant-permission shop-writer readwrite -prefix shop/
`,
		}, action{
			run: func(ctx context.Context, s *session) error {
				return s.done(s.AddRole(ctx, api.Role{Name: s.args[0], Permissions: []api.Permission{}, Rights: []string{}}), "added role", s.args[0])
			},
		}),
		define(&cmdline.Command{
			Name: "role delete", Args: "NAME", Summary: "delete a role and revoke it from all users",
			Aliases: []string{"del", "remove"},
		}, action{
			run: func(ctx context.Context, s *session) error {
				return s.done(s.DeleteRole(ctx, s.args[0]), "deleted role", s.args[0])
			},
		}),
		define(&cmdline.Command{
			Name: "role list", Summary: "list the roles and their permissions",
		}, action{
			formats: views,
			run: func(ctx context.Context, s *session) error {
				all, err := s.Roles(ctx)
				if err != nil {
					return err
				}
				return s.roles(all)
			},
		}),
		define(&cmdline.Command{
			Name: "role get", Args: "NAME", Summary: "show a role's permissions",
		}, action{
			formats: views,
			run: func(ctx context.Context, s *session) error {
				r, err := s.Role(ctx, s.args[0])
				if err != nil {
					return err
				}
				return s.roles([]api.Role{r})
			},
		}),
		define(&cmdline.Command{
			Name: "role grant-permission", Args: "ROLE [ACCESS] [KEY] [END]", Summary: "grant a permission to a role",
			About: cmdline.Prose(grantAbout),
			Examples: `
  # Let the role shop-writer read and write all keys under shop/.
  keyval role grant-permission shop-writer readwrite -prefix shop/

  # Let the role archivist take backups.
  keyval role grant-permission archivist -right archive
`,
			Flags: grant.settings(),
		}, action{
			run: func(ctx context.Context, s *session) error {
				g, err := grant.parse(s.args[1:], true)
				if err != nil {
					return err
				}
				if len(s.args) == 3 && strings.HasSuffix(s.args[2], "*") { // as a prefix is printed
					s.noteWildcard(s.args[2], "-prefix ")
				}
				return s.done(s.GrantPermission(ctx, s.args[0], g), "role", s.args[0], "may", describeGrant(g, true))
			},
		}),
		define(&cmdline.Command{
			Name: "role revoke-permission", Args: "ROLE [KEY] [END]", Summary: "revoke a permission from a role",
			About: cmdline.Prose("The keys must match one of the role's permissions, which keyval role get lists.\n"),
			Examples: `
  keyval role revoke-permission shop-writer -prefix shop/
`,
			Flags: revoke.settings(),
		}, action{
			run: func(ctx context.Context, s *session) error {
				g, err := revoke.parse(s.args[1:], false)
				if err != nil {
					return err
				}
				err = s.RevokePermission(ctx, s.args[0], g)
				if err != nil && len(s.args) == 2 && strings.HasSuffix(s.args[1], "*") {
					s.noteWildcard(s.args[1], "-prefix ")
				}
				return s.done(err, "role", s.args[0], "no longer has the permission for", describeGrant(g, false))
			},
		}),
	}
}

// grantFlags are the flags that select what a permission covers.
type grantFlags struct {
	prefix, fromKey bool
	right           string
}

func (f *grantFlags) settings() []*cmdline.Setting {
	rights := []string{api.RightMembers, api.RightSettings, api.RightBackup, api.RightMetrics, api.RightArchive}
	return []*cmdline.Setting{
		{Name: "prefix", NoEnv: true, Usage: "apply to all keys with the prefix KEY, which may be empty", Parse: cmdline.Bool(&f.prefix)},
		{Name: "from-key", NoEnv: true, Usage: "apply to KEY and all keys after it", Parse: cmdline.Bool(&f.fromKey)},
		{
			Name: "right", Arg: "PERMISSION", NoEnv: true, Usage: "an administrative permission instead of keys: " + strings.Join(rights, ", "), Words: rights,
			Parse: cmdline.OneOf(&f.right, rights...),
		},
	}
}

// parse builds a grant from the arguments after the role.
func (f *grantFlags) parse(args []string, withAccess bool) (g api.Grant, err error) {
	if g.Right = f.right; f.right != "" {
		if len(args) > 0 || f.prefix || f.fromKey {
			return g, cmdline.Usagef("-right takes no keys: use only -right %s ROLE", f.right)
		}
		return g, nil
	}
	access := api.AccessReadWrite // ignored when revoking
	if withAccess {
		if len(args) == 0 {
			return g, cmdline.Usagef("no permission given: use keyval role grant-permission ROLE read|write|readwrite KEY [END], or ROLE -right PERMISSION")
		}
		if err := cmdline.OneOf(&access, api.AccessRead, api.AccessWrite, api.AccessReadWrite)(args[0]); err != nil {
			return g, cmdline.Usagef("ACCESS %q: %w", args[0], err)
		}
		args = args[1:]
	}
	p, err := f.permission(access, args)
	g.Permission = &p
	return g, err
}

func (f *grantFlags) permission(access string, args []string) (p api.Permission, err error) {
	alone := f.prefix || f.fromKey
	switch {
	case len(args) == 0:
		return p, cmdline.Usagef("no keys given: specify a KEY, or -prefix and '' for all keys")
	case f.prefix && f.fromKey, alone && len(args) > 1:
		return p, cmdline.Usagef("-prefix, -from-key and END are mutually exclusive")
	case f.prefix:
		return api.WithPrefix(access, args[0]), nil
	case f.fromKey:
		return api.Permission{Access: access, From: args[0]}, nil
	case len(args) > 1:
		if args[1] <= args[0] {
			return p, cmdline.Usagef("the range from %s to %s is empty: END must sort after KEY", cell(args[0], cmdline.MaxShown), cell(args[1], cmdline.MaxShown))
		}
		return api.Permission{Access: access, From: args[0], To: args[1]}, nil
	case args[0] == "":
		return p, cmdline.Usagef("KEY is an empty string: a key must have at least one byte; add -prefix to mean all keys")
	}
	return api.OneKey(access, args[0]), nil
}

func describeGrant(g api.Grant, withAccess bool) string {
	switch {
	case g.Permission == nil && withAccess:
		return "use the " + g.Right + " permission"
	case g.Permission == nil:
		return g.Right
	case withAccess:
		return g.Permission.Access + " " + accessdiff.Keys(*g.Permission)
	}
	return accessdiff.Keys(*g.Permission)
}

// roles prints roles, with a row for each permission.
func (s *session) roles(all []api.Role) error {
	rows := [][]string{{"ROLE", "MAY", "KEYS"}}
	for _, r := range all {
		name, before := cell(r.Name, len(r.Name)), len(rows)
		for _, p := range r.Permissions {
			rows = append(rows, []string{name, p.Access, accessdiff.Keys(p)})
		}
		for _, right := range slices.Concat(r.Rights, r.MoreRights) {
			rows = append(rows, []string{name, right, "-"})
		}
		switch {
		case r.Name == roleRoot:
			rows = append(rows, []string{name, "everything", "all keys"})
		case len(rows) == before:
			rows = append(rows, []string{name, "nothing", "-"})
		}
	}
	return show(s, all, func(r api.Role) string { return r.Name }, rows)
}
