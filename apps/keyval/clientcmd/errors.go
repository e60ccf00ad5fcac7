package clientcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"syscall"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/client"
)

// Exit codes beside those of every command: what a script may want to tell apart.
const (
	exitRefuted = 3 // the key or lease does not exist, or is not as demanded
	exitUnknown = 4 // a write may have been applied
)

// refutingCodes are of what names a user, a role or a token that is not as was thought.
var refutingCodes = []string{
	"user_not_found", "role_not_found", "permission_not_found", "token_not_found", "user_exists", "role_exists",
}

// failure words an error of a command for whoever typed it, and gives it its
// exit code. One that has its words keeps them.
func failure(ctx context.Context, err error) error {
	var refused *client.Error
	switch {
	case err == nil, errors.As(err, new(cmdline.ExitError)):
		return err
	case whyUnreachable(ctx) != nil:
		return whyUnreachable(ctx)
	case errors.Is(err, client.ErrUnknownOutcome):
		return cmdline.ExitError{Code: exitUnknown, Err: fmt.Errorf("the write may or may not have been applied: %s%s", cause(err), otherPort(err))}
	case ctx.Err() != nil:
		return cmdline.ExitError{Code: cmdline.ExitFailure, Err: errors.New("interrupted")}
	case errors.Is(err, client.ErrNotFound), errors.Is(err, client.ErrLeaseNotFound), errors.Is(err, client.ErrConflict):
		return cmdline.ExitError{Code: exitRefuted, Err: errors.New(refusalWords(err))}
	case errors.As(err, &refused) && slices.Contains(refutingCodes, refused.Code):
		return cmdline.ExitError{Code: exitRefuted, Err: errors.New(cause(err))}
	case errors.As(err, &refused) && (refused.Status == http.StatusBadRequest || refused.Code == "certificate_required"):
		return cmdline.ExitError{Code: cmdline.ExitUsage, Err: errors.New(cause(err))}
	case errors.Is(err, client.ErrUnavailable):
		return cmdline.ExitError{Code: cmdline.ExitFailure, Err: fmt.Errorf("not served in time: %s%s", cause(err), otherPort(err))}
	}
	return cmdline.ExitError{Code: cmdline.ExitFailure, Err: errors.New(cause(err))}
}

// unauthorized says how to log in to where a command went. What the node says of that is for
// those who speak HTTP.
func unauthorized(cmd *command, to way, err error) error {
	words, _, _ := strings.Cut(cause(err), "; log in with ")
	switch {
	case cmd.logsIn:
		return cmdline.Usagef("%s: you are not logged in", words)
	case to.login != nil:
		return cmdline.Usagef("%s is no longer logged in: the login expired or was revoked; run keyval login %s", cmp.Or(to.login.User, "the user"), to.endpoints[0])
	}
	return cmdline.Usagef("%s: log in with keyval login %s", words, to.endpoints[0])
}

// otherPort asks whether the port is right where something took the connection and did not
// answer in HTTP, as a node's Raft port does. A node that was killed just then looks alike.
func otherPort(err error) string {
	if errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF) || strings.Contains(err.Error(), "malformed HTTP response") {
		return ": is this the node's HTTP address, not its Raft address?"
	}
	return ""
}

// refusalWords says how a key is that is not as demanded.
func refusalWords(err error) string {
	var refused *client.Error
	if !errors.Is(err, client.ErrConflict) || !errors.As(err, &refused) {
		return cause(err)
	}
	if refused.ModRevision == 0 {
		return "nothing was changed: the key does not exist"
	}
	return fmt.Sprintf("nothing was changed: the key exists, and was last written at revision %d", refused.ModRevision)
}

// cause is what the client met last, without its own name.
func cause(err error) string {
	text := err.Error()
	if _, last, tried := strings.Cut(text, "; at last: "); tried {
		text = last
	}
	text = strings.TrimPrefix(text, "keyval: ")
	return strings.Replace(text, context.DeadlineExceeded.Error(), "no answer in time", 1)
}
