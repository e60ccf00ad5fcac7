package session

import (
	"context"
	"fmt"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// YesSetting returns the flag that skips a confirmation.
func YesSetting(to *bool) *cmdline.Setting {
	return &cmdline.Setting{Name: "yes", Alias: "y", NoEnv: true, Usage: "do not ask for confirmation at a terminal; also -y", Parse: cmdline.Bool(to)}
}

// Confirm prints a warning, unless it is empty, and at a terminal asks whether to continue. It never
// reads the standard input of a script.
func (s *Session) Confirm(ctx context.Context, warning string, yes bool) error {
	if warning == "" {
		return nil
	}
	_, _ = fmt.Fprintln(s.Stderr, "keyval: warning:", warning)
	if yes || !s.Questions.OnTerminal() {
		return nil
	}
	return s.AskYes(ctx, "Continue with "+s.DescribeCluster(s.AnyStatus(ctx).ClusterID))
}

// AskYes returns an error unless the user agrees.
func (s *Session) AskYes(ctx context.Context, question string) error {
	answer, err := s.Questions.Text(ctx, question+" (yes/no)")
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if answer = strings.ToLower(strings.TrimSpace(answer)); err != nil || answer != "yes" && answer != "y" {
		return cmdline.Usagef("not confirmed, so nothing was changed: answer yes, or use -yes")
	}
	return nil
}

// PasswordFileSetting returns the flag that names a file with a password.
func PasswordFileSetting(to *string) *cmdline.Setting {
	return &cmdline.Setting{
		Name: "password-file", Arg: "FILE", Secret: true, NoEnv: true, Usage: "file that contains only the password", Shown: "prompt",
		Parse: cmdline.Text(to, cmdline.CheckFile),
	}
}

// Password reads the password from file, or prompts for it if file is empty.
func (s *Session) Password(ctx context.Context, file, what string) (string, error) {
	if file != "" {
		return cmdline.SecretFile(file, what)
	}
	return s.Questions.Secret(ctx, what)
}
