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

// errInClear is of what was not sent, since others could have read it.
var errInClear = errors.New("keyval: passwords and tokens go over HTTPS alone, unless a node is on this machine")

func inClear(e *endpoint) error {
	return fmt.Errorf("%w: write https:// before the address of %s", errInClear, e.url)
}

// authorization is the header that says who asks, and what nodes must be known by to be told;
// nil leaves that to the settings. Its errors have no secret in them.
func (o Options) authorization() (string, *tls.Config, error) {
	switch {
	case o.Token != "" && (o.Username != "" || o.Password != ""):
		return "", nil, errors.New("keyval: Options has both a Token and a Username with Password: give one of them")
	case o.Token != "":
		t, err := pinned.Parse(o.Token)
		if err != nil {
			return "", nil, fmt.Errorf("keyval: the Token of Options: %w", err)
		}
		if t.Authority == "" || o.TLS != nil {
			return "Bearer " + t.Secret, nil, nil
		}
		return "Bearer " + t.Secret, t.TLS(), nil
	case o.Username == "" && o.Password == "":
		return "", nil, nil
	case o.Username == "" || o.Password == "":
		return "", nil, errors.New("keyval: Username and Password of Options go together: give both, or none")
	case strings.Contains(o.Username, ":"):
		return "", nil, errors.New("keyval: the Username of Options has a colon, which HTTP Basic authentication cannot carry: get a Token with Client.LogIn, and give that")
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(o.Username+":"+o.Password)), nil, nil
}

func newEndpoint(at string) *endpoint {
	u, err := url.Parse(at)
	return &endpoint{url: at, inClear: err != nil || u.Scheme != "https" && !isLoopback(u.Hostname())}
}

// isLoopback says whether a host is certainly this machine. Names other than localhost are not
// looked up: what they mean may change.
func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(strings.TrimSuffix(host, "."), "localhost") || err == nil && ip.Unmap().IsLoopback()
}

// mayTell is an error if e cannot be told who asks.
func (c *Client) mayTell(e *endpoint) error {
	if c.authorization != "" && e.inClear {
		return inClear(e)
	}
	return nil
}

// Access says whether whoever asks must log in.
func (c *Client) Access(ctx context.Context) (a api.Access, err error) {
	err = c.getJSON(ctx, "/access", &a)
	return a, err
}

// EnforceAccess has the cluster ask everybody who they are, or nobody any more. It is refused
// while there is no user with the role root, who could undo it.
func (c *Client) EnforceAccess(ctx context.Context, enforced bool) error {
	return c.manage(ctx, &call{method: http.MethodPatch, path: "/access", again: true}, api.Access{Enforced: enforced}, nil)
}

// LogIn makes a token of a name and a password, which ends by itself: see [Options.Token].
func (c *Client) LogIn(ctx context.Context, l api.Login) (t api.Token, err error) {
	// A second token that nobody was told of does no harm, and ends.
	err = c.manage(ctx, &call{method: http.MethodPost, path: "/login", secret: true, again: true}, l, &t)
	return t, err
}

// LogOut revokes the token that this client shows, if [Client.LogIn] made it.
func (c *Client) LogOut(ctx context.Context) error {
	return c.manage(ctx, &call{method: http.MethodDelete, path: "/login"}, nil, nil)
}

// Self says who this client is to the cluster.
func (c *Client) Self(ctx context.Context) (s api.Self, err error) {
	err = c.getJSON(ctx, "/login", &s)
	return s, err
}

// Users lists all users, in the order of their names.
func (c *Client) Users(ctx context.Context) ([]api.User, error) {
	var all api.Users
	err := c.getJSON(ctx, "/users", &all)
	return all.Users, err
}

// User tells of one user.
func (c *Client) User(ctx context.Context, name string) (u api.User, err error) {
	err = c.getJSON(ctx, userPath(name), &u)
	return u, err
}

// AddUser makes a user.
func (c *Client) AddUser(ctx context.Context, u api.NewUser) error {
	return c.manage(ctx, &call{method: http.MethodPost, path: "/users", secret: u.Password != ""}, u, nil)
}

// DeleteUser deletes a user with all tokens.
func (c *Client) DeleteUser(ctx context.Context, name string) error {
	return c.manage(ctx, &call{method: http.MethodDelete, path: userPath(name)}, nil, nil)
}

// SetPassword gives a user another password.
func (c *Client) SetPassword(ctx context.Context, name string, p api.Password) error {
	return c.manage(ctx, &call{method: http.MethodPut, path: userPath(name) + "/password", secret: true}, p, nil)
}

// GrantRole gives a user a role.
func (c *Client) GrantRole(ctx context.Context, user, role string) error {
	return c.manage(ctx, &call{method: http.MethodPut, path: userRolePath(user, role)}, nil, nil)
}

// RevokeRole takes a role from a user.
func (c *Client) RevokeRole(ctx context.Context, user, role string) error {
	return c.manage(ctx, &call{method: http.MethodDelete, path: userRolePath(user, role)}, nil, nil)
}

// Roles lists all roles, in the order of their names.
func (c *Client) Roles(ctx context.Context) ([]api.Role, error) {
	var all api.Roles
	err := c.getJSON(ctx, "/roles", &all)
	return all.Roles, err
}

// Role tells what a role may do.
func (c *Client) Role(ctx context.Context, name string) (r api.Role, err error) {
	err = c.getJSON(ctx, rolePath(name), &r)
	return r, err
}

// AddRole makes a role, which may have permissions and rights from the start.
func (c *Client) AddRole(ctx context.Context, r api.Role) error {
	return c.manage(ctx, &call{method: http.MethodPost, path: "/roles"}, r, nil)
}

// DeleteRole deletes a role, and takes it from those who have it.
func (c *Client) DeleteRole(ctx context.Context, name string) error {
	return c.manage(ctx, &call{method: http.MethodDelete, path: rolePath(name)}, nil, nil)
}

// GrantPermission lets a role do more.
func (c *Client) GrantPermission(ctx context.Context, role string, g api.Grant) error {
	return c.manage(ctx, &call{method: http.MethodPost, path: rolePath(role) + "/grant"}, g, nil)
}

// RevokePermission lets a role do less.
func (c *Client) RevokePermission(ctx context.Context, role string, g api.Grant) error {
	return c.manage(ctx, &call{method: http.MethodPost, path: rolePath(role) + "/revoke"}, g, nil)
}

// Tokens lists one's own tokens, or everybody's.
func (c *Client) Tokens(ctx context.Context, everybodys bool) ([]api.Token, error) {
	path := "/tokens"
	if everybodys {
		path += "?all=true"
	}
	var all api.Tokens
	err := c.getJSON(ctx, path, &all)
	return all.Tokens, err
}

// AddToken makes a token. Nobody can read its Secret again.
func (c *Client) AddToken(ctx context.Context, t api.NewToken) (made api.Token, err error) {
	err = c.manage(ctx, &call{method: http.MethodPost, path: "/tokens"}, t, &made)
	return made, err
}

// RevokeToken ends a token, by its ID.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	return c.manage(ctx, &call{method: http.MethodDelete, path: "/tokens/" + url.PathEscape(id)}, nil, nil)
}

func userPath(name string) string { return "/users/" + url.PathEscape(name) }

func userRolePath(user, role string) string { return userPath(user) + "/roles/" + url.PathEscape(role) }

func rolePath(name string) string { return "/roles/" + url.PathEscape(name) }

// manage sends a change of what is no data. The answer goes into into, unless that is nil.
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
