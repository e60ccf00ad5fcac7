package client

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// errCleartext means that a request was not sent because it would have exposed a secret.
var errCleartext = errors.New("keyval: passwords and tokens require HTTPS, unless the node is on this machine")

// errPinned is errCleartext for a token that is sent only to the nodes of its own cluster.
var errPinned = errors.New("keyval: a token that pins its cluster's certificate authority requires HTTPS")

func cleartextError(e *endpoint) error {
	return fmt.Errorf("%w: put https:// before the address of %s", errCleartext, e.url)
}

// authorization returns the Authorization header and, for a pinned token, the TLS
// configuration that verifies the nodes; if that is nil, Options.TLS applies. Its errors
// contain no secrets.
func (o Options) authorization() (string, *tls.Config, error) {
	switch {
	case o.Token != "" && (o.Username != "" || o.Password != ""):
		return "", nil, errors.New("keyval: Options has both a Token and a Username with Password: give one of them")
	case o.Token != "":
		t, err := pinned.Parse(o.Token)
		if err != nil {
			return "", nil, fmt.Errorf("keyval: invalid Options.Token: %w", err)
		}
		if t.Authority == "" || o.TLS != nil {
			return "Bearer " + t.Secret, nil, nil
		}
		return "Bearer " + t.Secret, t.TLS(), nil
	case o.Username == "" && o.Password == "":
		return "", nil, nil
	case o.Username == "" || o.Password == "":
		return "", nil, errors.New("keyval: Options.Username and Options.Password go together: set both or neither")
	case strings.Contains(o.Username, ":"):
		return "", nil, errors.New("keyval: Options.Username contains a colon, which HTTP Basic authentication cannot carry: get a Token with Client.LogIn and use that")
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(o.Username+":"+o.Password)), nil, nil
}

func newEndpoint(at string) *endpoint {
	u, err := url.Parse(at)
	e := &endpoint{url: at, cleartext: err != nil || u.Scheme != "https" && !isLoopback(u.Hostname())}
	e.inUse.Store(newScope())
	return e
}

// isLoopback reports whether host is certainly this machine. It does not resolve names other
// than localhost, because their addresses may change.
func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(strings.TrimSuffix(host, "."), "localhost") || err == nil && ip.Unmap().IsLoopback()
}

// checkCleartext returns an error if sending the client's credentials to e would expose them.
func (c *Client) checkCleartext(e *endpoint) error {
	if c.pinned && !strings.HasPrefix(e.url, "https://") {
		return fmt.Errorf("%w: use https:// in place of http:// in %s", errPinned, e.url)
	}
	if c.authorization != "" && e.cleartext {
		return cleartextError(e)
	}
	return nil
}

// Access reports whether the cluster requires authentication.
func (c *Client) Access(ctx context.Context) (a api.Access, err error) {
	err = c.getJSON(ctx, "/access", &a)
	return a, err
}

// AccessRules says who has access to a cluster. It holds no secrets.
type AccessRules struct {
	Enforced bool
	Users    []api.User
	// PasswordIDs is as in [api.Users]. An older release reports none.
	PasswordIDs map[string]string
	Roles       []api.Role
	Tokens      []api.Token
}

// AccessRules returns all users, roles and tokens, which requires the root role. Unlike [Client.Users],
// it needs a leader, and reflects every change that was acknowledged before the call.
func (c *Client) AccessRules(ctx context.Context) (AccessRules, error) {
	var all struct {
		api.Access
		api.Users
		api.Roles
		api.Tokens
	}
	for _, path := range []string{"/access?", "/users?", "/roles?", "/tokens?all=true&"} {
		if err := c.getJSON(ctx, path+paramConsistency+"=linearizable", &all); err != nil {
			return AccessRules{}, err
		}
	}
	return AccessRules{all.Enforced, all.Users.Users, all.PasswordIDs, all.Roles.Roles, all.Tokens.Tokens}, nil
}

// EnforceAccess enables or disables authentication. The cluster refuses to enable it unless a
// user has the root role, since only such a user can disable it again.
func (c *Client) EnforceAccess(ctx context.Context, enforced bool) error {
	return c.manage(ctx, &call{method: http.MethodPatch, path: "/access", idempotent: true}, api.Access{Enforced: enforced}, nil)
}

// LogIn exchanges a name and a password for a token that expires. See [Options.Token].
func (c *Client) LogIn(ctx context.Context, l api.Login) (t api.Token, err error) {
	// Retrying is safe: an extra token that no client received is harmless and expires.
	err = c.manage(ctx, &call{method: http.MethodPost, path: "/login", secret: true, idempotent: true}, l, &t)
	return t, err
}

// LogOut revokes this client's token if it came from [Client.LogIn].
func (c *Client) LogOut(ctx context.Context) error {
	return c.manage(ctx, &call{method: http.MethodDelete, path: "/login"}, nil, nil)
}

// Self returns the identity that the cluster sees for this client.
func (c *Client) Self(ctx context.Context) (s api.Self, err error) {
	err = c.getJSON(ctx, "/login", &s)
	return s, err
}

// Users lists all users, sorted by name.
func (c *Client) Users(ctx context.Context) ([]api.User, error) {
	var all api.Users
	err := c.getJSON(ctx, "/users"+linearizableQuery, &all)
	return all.Users, err
}

// User returns the named user.
func (c *Client) User(ctx context.Context, name string) (u api.User, err error) {
	err = c.getJSON(ctx, userPath(name)+linearizableQuery, &u)
	return u, err
}

// AddUser creates a user.
func (c *Client) AddUser(ctx context.Context, u api.NewUser) error {
	return c.manage(ctx, &call{method: http.MethodPost, path: "/users", secret: u.Password != ""}, u, nil)
}

// DeleteUser deletes a user and the user's tokens.
func (c *Client) DeleteUser(ctx context.Context, name string) error {
	return c.manage(ctx, &call{method: http.MethodDelete, path: userPath(name)}, nil, nil)
}

// SetPassword changes a user's password.
func (c *Client) SetPassword(ctx context.Context, name string, p api.Password) error {
	return c.manage(ctx, &call{method: http.MethodPut, path: userPath(name) + "/password", secret: true}, p, nil)
}

// GrantRole gives a user a role.
func (c *Client) GrantRole(ctx context.Context, user, role string) error {
	return c.manage(ctx, &call{method: http.MethodPut, path: userRolePath(user, role)}, nil, nil)
}

// RevokeRole removes a role from a user.
func (c *Client) RevokeRole(ctx context.Context, user, role string) error {
	return c.manage(ctx, &call{method: http.MethodDelete, path: userRolePath(user, role)}, nil, nil)
}

// Roles lists all roles, sorted by name.
func (c *Client) Roles(ctx context.Context) ([]api.Role, error) {
	var all api.Roles
	err := c.getJSON(ctx, "/roles"+linearizableQuery, &all)
	return all.Roles, err
}

// Role returns the named role with its permissions and rights.
func (c *Client) Role(ctx context.Context, name string) (r api.Role, err error) {
	err = c.getJSON(ctx, rolePath(name)+linearizableQuery, &r)
	return r, err
}

// AddRole creates a role, optionally with permissions and rights.
func (c *Client) AddRole(ctx context.Context, r api.Role) error {
	return c.manage(ctx, &call{method: http.MethodPost, path: "/roles"}, r, nil)
}

// DeleteRole deletes a role and removes it from all users.
func (c *Client) DeleteRole(ctx context.Context, name string) error {
	return c.manage(ctx, &call{method: http.MethodDelete, path: rolePath(name)}, nil, nil)
}

// GrantPermission adds a permission, a right or both to a role.
func (c *Client) GrantPermission(ctx context.Context, role string, g api.Grant) error {
	return c.manage(ctx, &call{method: http.MethodPost, path: rolePath(role) + "/grant"}, g, nil)
}

// RevokePermission removes a permission, a right or both from a role.
func (c *Client) RevokePermission(ctx context.Context, role string, g api.Grant) error {
	return c.manage(ctx, &call{method: http.MethodPost, path: rolePath(role) + "/revoke"}, g, nil)
}

// Tokens lists the caller's tokens, or those of all users if allUsers is true.
func (c *Client) Tokens(ctx context.Context, allUsers bool) ([]api.Token, error) {
	path := "/tokens" + linearizableQuery
	if allUsers {
		path += "&all=true"
	}
	var all api.Tokens
	err := c.getJSON(ctx, path, &all)
	return all.Tokens, err
}

// AddToken creates a token. Its Secret is returned only once.
func (c *Client) AddToken(ctx context.Context, t api.NewToken) (made api.Token, err error) {
	err = c.manage(ctx, &call{method: http.MethodPost, path: "/tokens"}, t, &made)
	return made, err
}

// RevokeToken revokes the token with the given ID.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	return c.manage(ctx, &call{method: http.MethodDelete, path: "/tokens/" + url.PathEscape(id)}, nil, nil)
}

func userPath(name string) string { return "/users/" + url.PathEscape(name) }

func userRolePath(user, role string) string { return userPath(user) + "/roles/" + url.PathEscape(role) }

func rolePath(name string) string { return "/roles/" + url.PathEscape(name) }

// manage sends an administrative request and decodes the response into into, unless into is
// nil.
func (c *Client) manage(ctx context.Context, r *call, body, into any) (err error) {
	if body != nil {
		if r.body, err = json.Marshal(body); err != nil {
			return err
		}
	}
	a, err := c.do(ctx, r)
	if err != nil || into == nil {
		return err
	}
	return unmarshal(a.body, into)
}
