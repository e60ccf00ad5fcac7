package clientcmd

import (
	"context"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/client"
)

// warnOfWildcard warns if the command's KEY or PREFIX ends in * and selects no key. It asks only about
// the keys that the command names, because the user may not be allowed to read others.
func (s *session) warnOfWildcard(ctx context.Context, cmd *cmdline.Command) {
	text, keys, flag := "", client.Prefix, "-prefix "
	switch prefix := cmd.Flag("-prefix"); {
	case prefix != nil && prefix.Given() && !prefix.IsBoolFlag():
		text = prefix.String()
	case len(s.args) == 0:
	case cmd.Args == "[KEY]":
		text, keys = s.args[0], client.Key
	case strings.Contains(cmd.Args, "PREFIX"):
		text, flag = s.args[0], "the argument "
	}
	if !strings.HasSuffix(text, "*") {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if n, _, err := s.Count(ctx, keys(text), client.Stale(0)); err == nil && n == 0 {
		s.noteWildcard(text, flag)
	}
}

// noteWildcard says how to write text, which ends in *, as a prefix. flag precedes that prefix.
func (s *session) noteWildcard(text, flag string) {
	prefix := strings.TrimRight(text, "*")
	s.note("warning: * is not a wildcard; for the keys that begin with %s, use %s%s", cmdline.QuoteTruncated(prefix), flag, shellword.Quote(prefix))
}
