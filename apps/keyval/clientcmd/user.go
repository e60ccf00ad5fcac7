package clientcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/logins"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

const passwordAbout = `You are asked for the password, or it is a line of standard input. It is never an argument, which
others could read.
`

// roleRoot is the role that may do everything.
const roleRoot = "root"

// userCommands are keyval user add, delete, list, get, passwd, grant-role and revoke-role.
func userCommands() []*command {
	views := []format{formatTable, formatJSON, formatRaw}
	return []*command{
		addUserCommand(),
		{
			name: "user delete", args: "NAME", does: "delete a user, with all tokens",
			run: func(ctx context.Context, s *session) error {
				return s.done(s.DeleteUser(ctx, s.args[0]), "deleted user", s.args[0])
			},
		},
		{
			name: "user list", does: "list the users", formats: views,
			run: func(ctx context.Context, s *session) error {
				all, err := s.Users(ctx)
				if err != nil {
					return err
				}
				return s.users(all, func(u api.User) string { return u.Name })
			},
		},
		{
			name: "user get", args: "NAME", does: "tell which roles a user has", formats: views,
			run: func(ctx context.Context, s *session) error {
				u, err := s.User(ctx, s.args[0])
				if err != nil {
					return err
				}
				return s.users([]api.User{u}, func(u api.User) string { return strings.Join(u.Roles, "\n") })
			},
		},
		passwdCommand(),
		{
			name: "user grant-role", args: "NAME ROLE", does: "give a user a role",
			run: func(ctx context.Context, s *session) error {
				return s.done(s.GrantRole(ctx, s.args[0], s.args[1]), "user", s.args[0], "has the role", s.args[1])
			},
		},
		{
			name: "user revoke-role", args: "NAME ROLE", does: "take a role from a user",
			run: func(ctx context.Context, s *session) error {
				return s.done(s.RevokeRole(ctx, s.args[0], s.args[1]), "user", s.args[0], "no longer has the role", s.args[1])
			},
		},
	}
}

func passwordFileSetting(to *string) *cmdline.Setting {
	return &cmdline.Setting{
		Name: "password-file", Arg: "FILE", NoEnv: true, Usage: "a file with nothing but the password", Shown: "you are asked",
		Parse: cmdline.Text(to, cmdline.CheckFile),
	}
}

func addUserCommand() *command {
	var file string
	var without bool
	var roles []string
	return &command{
		name: "user add", args: "NAME", does: "add a user", about: passwordAbout,
		settings: []*cmdline.Setting{
			passwordFileSetting(&file),
			{Name: "no-password", NoEnv: true, Usage: "the user has tokens or a certificate alone", Parse: cmdline.Bool(&without)},
			{
				Name: "roles", Arg: "ROLE,...", NoEnv: true, Usage: "what the user may do from the start", Shown: "none",
				Parse: func(text string) error { roles = strings.Split(text, ","); return nil },
			},
		},
		run: func(ctx context.Context, s *session) (err error) {
			u := api.NewUser{Name: s.args[0], Roles: roles}
			switch {
			case strings.Contains(u.Name, ":") && !without && file == "": // etcdctl takes NAME:PASSWORD
				return cmdline.Usagef("a password does not go behind the name, where others could read it: if the colon is part of the name, give -password-file or -no-password")
			case without && file != "":
				return cmdline.Usagef("-no-password and -password-file contradict each other: give one of them")
			case !without:
				if u.Password, err = s.newPassword(ctx, file); err != nil {
					return err
				}
			}
			return s.done(s.AddUser(ctx, u), "added user", u.Name)
		},
	}
}

func (s *session) newPassword(ctx context.Context, file string) (string, error) {
	if file != "" {
		return cmdline.SecretFile(file)
	}
	return s.questions.NewSecret(ctx, "new password")
}

func passwdCommand() *command {
	var file string
	return &command{
		name: "user passwd", args: "[NAME]", does: "change a password, one's own without a NAME",
		about: passwordAbout + "Whoever changes their own gives the present one first.\n", settings: []*cmdline.Setting{passwordFileSetting(&file)},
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
				return cmdline.Usagef("access is not enforced, so you are nobody in particular: write keyval user passwd NAME")
			}
			if self.Name == name && !slices.Contains(self.Roles, roleRoot) {
				if p.Current, err = s.questions.Secret(ctx, "present password"); err != nil {
					return err
				}
			}
			if p.Password, err = s.newPassword(ctx, file); err != nil {
				return err
			}
			err = s.SetPassword(ctx, name, p)
			if p.Current != "" && errors.Is(err, client.ErrForbidden) {
				return cmdline.Usagef("that is not your present password: nothing was changed")
			}
			if err == nil && name == self.Name {
				err = s.logInAgain(ctx, name, p.Password)
			}
			return s.done(err, "changed the password of", name)
		},
	}
}

// logInAgain keeps a new token where a new password has ended the one before.
func (s *session) logInAgain(ctx context.Context, name, password string) error {
	l := logins.Of(s.logins, s.endpoints)
	if l == nil {
		return nil
	}
	if _, err := s.Self(ctx); !errors.Is(err, client.ErrUnauthorized) {
		return nil
	}
	again := *l
	again.Token = ""
	c, err := s.enter(again)
	if err != nil {
		return err
	}
	defer c.Close()
	made, err := c.LogIn(ctx, api.Login{Name: name, Password: password})
	if err == nil {
		again.Token, again.Ends = made.Secret, made.Ends
		_, err = logins.Keep(s.loginFile, again)
	}
	if err != nil {
		return fmt.Errorf("the password was changed, and you are logged out: %w", err)
	}
	return nil
}

// users prints users; bare is what is printed of each for shells.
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

// show prints what a list has, in the format that is wanted.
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

// names is a list in a table.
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

// done says what was done, unless it was not.
func (s *session) done(err error, words ...any) error {
	if err != nil {
		return err
	}
	return s.line(words...)
}
