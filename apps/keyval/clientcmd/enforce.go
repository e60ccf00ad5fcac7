package clientcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/client/api"
)

// accessCommands are keyval access enable, disable and status.
func accessCommands() []*command {
	var yes bool
	formats := []format{formatTable, formatJSON}
	return []*command{
		{
			name: "access enable", does: "have everybody log in, and do only what they have a right to", formats: formats,
			settings: []*cmdline.Setting{yesSetting(&yes)},
			run:      func(ctx context.Context, s *session) error { return s.enforce(ctx, true, yes) },
			about:    "It takes a user with the role root, and nodes that prove to each other who they are: a cluster\nthat was started with -secure, or has certificates of its own.\n",
		},
		{
			name: "access disable", does: "have nobody log in, and let everybody do everything", formats: formats,
			settings: []*cmdline.Setting{yesSetting(&yes)},
			run:      func(ctx context.Context, s *session) error { return s.enforce(ctx, false, yes) },
		},
		{
			name: "access status", does: "tell whether one has to log in", formats: formats,
			run: func(ctx context.Context, s *session) error {
				a, err := s.Access(ctx)
				if err != nil {
					return err
				}
				return s.access(a)
			},
		},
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
	answer, err := s.questions.Text(ctx, "Continue with "+strings.Join(s.endpoints, ", ")+" (yes/no)")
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
		return s.line("everybody must log in, and do what they have a right to")
	}
	return s.line("nobody has to log in, and everybody may do everything")
}
