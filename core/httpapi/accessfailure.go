package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
)

// Codes of problems with who asks, and with users, roles and tokens.
const (
	codeInvalidName       = "invalid_name"       // 400: what no user, role or token can be called
	codeInvalidPassword   = "invalid_password"   // 400: one that nobody can have
	codeInvalidPermission = "invalid_permission" // 400: for no keys, for no access, or a right that there is not
	codeMissingField      = "missing_field"      // 400: a body without what the call needs
	codeNoLogin           = "no_login"           // 400: nothing to log out of

	codeUnauthorized = "unauthorized" // 401: who asks is not known
	codeForbidden    = "forbidden"    // 403: the right is missing

	codeUserNotFound       = "user_not_found"       // 404
	codeRoleNotFound       = "role_not_found"       // 404: no such role, or not one of the user's
	codePermissionNotFound = "permission_not_found" // 404: the role does not have it
	codeTokenNotFound      = "token_not_found"      // 404

	codeUserExists = "user_exists" // 409
	codeRoleExists = "role_exists" // 409
	codeRootRole   = "root_role"   // 409: the role root cannot be changed
	codeNoRoot     = "no_root"     // 409: nobody could manage users
	codeNotSecured = "not_secured" // 409: access cannot be enforced without certificates
	codeTooMany    = "too_many"    // 409: users, roles, permissions or tokens

	codeTooManyAttempts = "too_many_attempts" // 429: wrong passwords

	codeUpgradeFirst = "upgrade_first" // 503: a member runs a release without users
)

// howToLogIn ends the detail of each 401.
const howToLogIn = "log in with " + loginCommand + ", or send the header Authorization with Bearer and a token, or with Basic, a name and a password"

const loginCommand = "keyval login URL"

// plainHost matches a Host header that is safe to paste into a shell.
var plainHost = regexp.MustCompile(`^[\w.:\[\]-]{1,260}$`)

// withLoginURL names the address of the request in the advice to log in.
func withLoginURL(detail string, r *http.Request) string {
	if r.TLS == nil || !plainHost.MatchString(r.Host) {
		return detail
	}
	return strings.Replace(detail, loginCommand, "keyval login https://"+r.Host, 1)
}

// challenges is the header WWW-Authenticate of each 401.
var challenges = []string{`Bearer realm="keyval"`, `Basic realm="keyval", charset="UTF-8"`}

// challengesTo leaves out Basic where the script of a page asks: the browser would ask for a password by
// itself, and the script, which can do that better, would wait for it.
func challengesTo(r *http.Request) []string {
	if r.Header.Get("Sec-Fetch-Dest") == "empty" {
		return challenges[:1]
	}
	return challenges
}

var errNoCredentials = unauthorized("this node cannot check passwords and tokens")

func unauthorized(detail string) *failure {
	return &failure{status: http.StatusUnauthorized, code: codeUnauthorized, detail: detail + "; " + howToLogIn}
}

func forbidden(format string, a ...any) *failure {
	return &failure{status: http.StatusForbidden, code: codeForbidden, detail: fmt.Sprintf(format, a...)}
}

// accessProblems are the answers to refusals that name their reason.
var accessProblems = []struct {
	err    error
	status int
	code   string
}{
	{access.ErrUserGone, http.StatusForbidden, codeForbidden},
	{fsm.ErrNotYours, http.StatusForbidden, codeForbidden},
	{access.ErrName, http.StatusBadRequest, codeInvalidName},
	{credentials.ErrPassword, http.StatusBadRequest, codeInvalidPassword},
	{credentials.ErrHash, http.StatusBadRequest, codeInvalidPassword},
	{access.ErrPermission, http.StatusBadRequest, codeInvalidPermission},
	{access.ErrNoToken, http.StatusBadRequest, codeMissingField},
	{access.ErrNoUser, http.StatusNotFound, codeUserNotFound},
	{access.ErrNoRole, http.StatusNotFound, codeRoleNotFound},
	{access.ErrNotGranted, http.StatusNotFound, codePermissionNotFound},
	{access.ErrUserExists, http.StatusConflict, codeUserExists},
	{access.ErrRoleExists, http.StatusConflict, codeRoleExists},
	{access.ErrRootRole, http.StatusConflict, codeRootRole},
	{access.ErrNoRoot, http.StatusConflict, codeNoRoot},
	{access.ErrTooMany, http.StatusConflict, codeTooMany},
}

// accessFailure is the answer to an error about who may do what; nil for any other.
func accessFailure(err error) *failure {
	var slow *credentials.SlowDownError
	switch {
	case errors.As(err, &slow):
		return &failure{status: http.StatusTooManyRequests, code: codeTooManyAttempts, detail: err.Error(), after: slow.After}
	case errors.Is(err, credentials.ErrWrong), errors.Is(err, credentials.ErrEnded), errors.Is(err, credentials.ErrJoinOnly):
		return unauthorized(err.Error())
	case errors.As(err, new(*access.DeniedError)):
		return forbidden("%v", err)
	case errors.Is(err, command.ErrTooNew):
		return &failure{
			status: http.StatusServiceUnavailable, code: codeUpgradeFirst, retry: true,
			detail: err.Error() + "; nothing was changed. A new cluster takes a moment to know it: try again soon",
		}
	}
	for _, p := range accessProblems {
		if errors.Is(err, p.err) {
			return &failure{status: p.status, code: p.code, detail: err.Error() + "; nothing was changed"}
		}
	}
	return nil
}
