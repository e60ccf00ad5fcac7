package httpapi

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/service"
)

// accounts serves users and roles, and enables authentication.
type accounts struct {
	rules   func() *access.Rules
	service *service.Service
}

func wireUser(u *access.User) api.User {
	return api.User{Name: u.Name(), Roles: append([]string{}, u.Roles()...), HasPassword: u.Password() != ""}
}

func (ac accounts) getUsers(w *response, _ *http.Request, _ string, info readInfo) error {
	w.setStateHeaders(info)
	rules := ac.rules()
	all := api.Users{Users: []api.User{}, PasswordIDs: map[string]string{}}
	for _, u := range rules.Users() {
		all.Users = append(all.Users, wireUser(u))
		if id := access.PasswordID(u.Password()); id != "" {
			all.PasswordIDs[u.Name()] = id
		}
	}
	return w.sendJSON(http.StatusOK, typeJSON, all)
}

func (ac accounts) getUser(w *response, r *http.Request, name string, info readInfo) error {
	w.setStateHeaders(info)
	rules := ac.rules()
	if err := w.caller.Allow(r.Context(), service.ToReadUser(name)); err != nil {
		return err
	}
	return sendUser(w, rules, name)
}

func sendUser(w *response, rules *access.Rules, name string) error {
	u, found := rules.User(name)
	if !found {
		return access.ErrNoUser
	}
	return w.sendJSON(http.StatusOK, typeJSON, wireUser(u))
}

func (ac accounts) postUser(_ *response, _ *http.Request, _ string, body []byte) (proposal, error) {
	var req api.NewUser
	if err := decodeObject(body, &req, `{"name":"anna","password":"...","roles":["app"]}`); err != nil {
		return proposal{}, err
	}
	if err := access.CheckName(req.Name); err != nil {
		return proposal{}, err
	}
	if err := checkHash(req.Password, req.PasswordHash); err != nil {
		return proposal{}, err
	}
	return proposal{
		build: func(ctx context.Context) (*commandpb.Command, error) {
			u := &commandpb.User{Name: req.Name, Roles: req.Roles, Password: req.PasswordHash}
			if req.Password != "" {
				var err error
				if u.Password, err = credentials.Hash(ctx, req.Password); err != nil {
					return nil, hashFailure(err)
				}
			}
			return command.AddUser(u), nil
		},
		reply: func(w *response, _ fsm.Result) error { return sendUser(w, ac.rules(), req.Name) },
	}, nil
}

// checkHash validates a password hash that is given instead of a password.
func checkHash(password, hash string) error {
	if hash != "" && password != "" {
		return badRequest(api.CodeInvalidPassword, "send either password or password_hash, not both")
	}
	if hash == "" {
		return nil
	}
	return credentials.CheckHash(hash)
}

// hashFailure converts an error from hashing a password. Nothing was proposed.
func hashFailure(err error) error {
	if errors.Is(err, credentials.ErrPassword) {
		return err
	}
	return &failure{
		status: http.StatusServiceUnavailable, code: api.CodeBusy, retry: true,
		detail: "too many passwords are being hashed; nothing was changed, try again soon",
	}
}

func deleteUser(_ *response, _ *http.Request, name string, _ []byte) (proposal, error) {
	return proposal{build: fixedCommand(command.DeleteUser(name)), reply: sendWritten}, nil
}

func (ac accounts) putPassword(w *response, r *http.Request, name string, body []byte) (proposal, error) {
	var req api.Password
	if err := decodeObject(body, &req, `{"password":"...","current":"..."}`); err != nil {
		return proposal{}, err
	}
	if err := checkHash(req.Password, req.PasswordHash); err != nil {
		return proposal{}, err
	}
	var as *access.User
	var err error
	if req.PasswordHash != "" { // a hash determines the cost of each login
		err = w.caller.Allow(r.Context(), access.NeedsRoot.Check)
	} else {
		as, err = w.caller.MaySetPassword(r.Context(), name, req.Current)
	}
	if err != nil {
		return proposal{}, err
	}
	return proposal{
		as: as,
		build: func(ctx context.Context) (*commandpb.Command, error) {
			if req.PasswordHash != "" {
				return command.SetPassword(name, req.PasswordHash), nil
			}
			hash, err := credentials.Hash(ctx, req.Password)
			if err != nil {
				return nil, hashFailure(err)
			}
			return command.SetPassword(name, hash), nil
		},
		reply: func(w *response, _ fsm.Result) error { return sendUser(w, ac.rules(), name) },
	}, nil
}

func (ac accounts) putUserRole(_ *response, r *http.Request, name string, _ []byte) (proposal, error) {
	return ac.changeUser(name, command.GrantRole(name, lastSegment(r.URL))), nil
}

func (ac accounts) deleteUserRole(_ *response, r *http.Request, name string, _ []byte) (proposal, error) {
	return ac.changeUser(name, command.RevokeRole(name, lastSegment(r.URL))), nil
}

// changeUser returns the proposal that applies c and responds with the user.
func (ac accounts) changeUser(name string, c *commandpb.Command) proposal {
	return proposal{
		build: fixedCommand(c),
		reply: func(w *response, _ fsm.Result) error { return sendUser(w, ac.rules(), name) },
	}
}

// RoleOf converts a stored role. Unlike in a response, Rights has all its rights.
func RoleOf(r *commandpb.Role) api.Role {
	role := api.Role{Name: r.GetName(), Permissions: []api.Permission{}, Rights: []string{}}
	for _, p := range r.GetPermissions() {
		may := api.AccessReadWrite
		switch {
		case !p.GetWrite():
			may = api.AccessRead
		case !p.GetRead():
			may = api.AccessWrite
		}
		role.Permissions = append(role.Permissions, api.Permission{Access: may, From: string(p.GetFrom()), To: string(p.GetTo())})
	}
	for _, right := range r.GetRights() {
		role.Rights = append(role.Rights, access.NameOf(right))
	}
	return role
}

func wireRole(r *commandpb.Role) api.Role {
	role := RoleOf(r)
	role.Rights = role.Rights[:0]
	for _, right := range r.GetRights() {
		if right < commandpb.Right_RIGHT_ARCHIVE {
			role.Rights = append(role.Rights, access.NameOf(right))
		} else {
			role.MoreRights = append(role.MoreRights, access.NameOf(right))
		}
	}
	return role
}

func permissionOf(p api.Permission) *commandpb.Permission {
	return &commandpb.Permission{
		From: []byte(p.From), To: []byte(p.To), Read: p.Access != api.AccessWrite, Write: p.Access != api.AccessRead,
	}
}

func rightOf(name string) (commandpb.Right, error) {
	right, known := access.ParseRight(name)
	if !known {
		return 0, badRequest(api.CodeInvalidPermission, "unknown permission %s: the administrative permissions are %s", quote(name), strings.Join(access.RightNames(), ", "))
	}
	return right, nil
}

func (ac accounts) getRoles(w *response, _ *http.Request, _ string, info readInfo) error {
	w.setStateHeaders(info)
	rules := ac.rules()
	all := api.Roles{Roles: []api.Role{{Name: access.Root, Permissions: []api.Permission{}, Rights: []string{}}}}
	for _, role := range rules.Roles() {
		all.Roles = append(all.Roles, wireRole(role))
	}
	slices.SortFunc(all.Roles, func(a, b api.Role) int { return strings.Compare(a.Name, b.Name) })
	return w.sendJSON(http.StatusOK, typeJSON, all)
}

func (ac accounts) getRole(w *response, r *http.Request, name string, info readInfo) error {
	w.setStateHeaders(info)
	rules := ac.rules()
	if err := w.caller.Allow(r.Context(), service.ToReadRole(name)); err != nil {
		return err
	}
	return sendRole(w, rules, name)
}

func sendRole(w *response, rules *access.Rules, name string) error {
	role, found := rules.Role(name)
	if !found {
		return access.ErrNoRole
	}
	return w.sendJSON(http.StatusOK, typeJSON, wireRole(role))
}

func (ac accounts) postRole(_ *response, _ *http.Request, _ string, body []byte) (proposal, error) {
	var req api.Role
	if err := decodeObject(body, &req, `{"name":"app","permissions":[{"access":"readwrite","prefix":"app/"}]}`); err != nil {
		return proposal{}, err
	}
	if err := access.CheckName(req.Name); err != nil {
		return proposal{}, err
	}
	role := &commandpb.Role{Name: req.Name}
	for _, p := range req.Permissions {
		role.Permissions = append(role.Permissions, permissionOf(p))
	}
	for _, name := range slices.Concat(req.Rights, req.MoreRights) {
		right, err := rightOf(name)
		if err != nil {
			return proposal{}, err
		}
		role.Rights = append(role.Rights, right)
	}
	return ac.changeRole(req.Name, command.AddRole(role)), nil
}

// changeRole returns the proposal that applies c and responds with the role.
func (ac accounts) changeRole(name string, c *commandpb.Command) proposal {
	return proposal{
		build: fixedCommand(c),
		reply: func(w *response, _ fsm.Result) error { return sendRole(w, ac.rules(), name) },
	}
}

func deleteRole(_ *response, _ *http.Request, name string, _ []byte) (proposal, error) {
	return proposal{build: fixedCommand(command.DeleteRole(name)), reply: sendWritten}, nil
}

func (ac accounts) postGrant(_ *response, _ *http.Request, name string, body []byte) (proposal, error) {
	return ac.changeGrant(name, body, command.Grant)
}

func (ac accounts) postRevoke(_ *response, _ *http.Request, name string, body []byte) (proposal, error) {
	return ac.changeGrant(name, body, command.Revoke)
}

func (ac accounts) changeGrant(name string, body []byte, commandOf func(*commandpb.RolePermission) *commandpb.Command) (proposal, error) {
	const example = `{"permission":{"access":"read","prefix":"app/"}} or {"right":"backup"}`
	var req api.Grant
	if err := decodeObject(body, &req, example); err != nil {
		return proposal{}, err
	}
	if req.Permission == nil && req.Right == "" {
		return proposal{}, badRequest(api.CodeMissingField, "the body has neither the field permission nor the field right: send a JSON object such as %s", example)
	}
	of := &commandpb.RolePermission{Role: name}
	if req.Permission != nil {
		of.Permission = permissionOf(*req.Permission)
	}
	if req.Right != "" {
		var err error
		if of.Right, err = rightOf(req.Right); err != nil {
			return proposal{}, err
		}
	}
	return ac.changeRole(name, commandOf(of)), nil
}

// fixedCommand is the build function for a command that is known in advance.
func fixedCommand(c *commandpb.Command) func(context.Context) (*commandpb.Command, error) {
	return func(context.Context) (*commandpb.Command, error) { return c, nil }
}

func (ac accounts) getAccess(w *response, _ *http.Request, _ string, info readInfo) error {
	w.setStateHeaders(info)
	return w.sendJSON(http.StatusOK, typeJSON, api.Access{Enforced: ac.rules().Enforced()})
}

// patchAccess enables or disables access control.
func (ac accounts) patchAccess(_ *response, _ *http.Request, _ string, body []byte) (proposal, error) {
	var req struct{ Enforced *bool }
	if err := decodeObject(body, &req, `{"enforced":true}`); err != nil {
		return proposal{}, err
	}
	if req.Enforced == nil {
		return proposal{}, badRequest(api.CodeMissingField, `missing field "enforced": send {"enforced":true} or {"enforced":false}`)
	}
	return proposal{
		build: func(context.Context) (*commandpb.Command, error) {
			if *req.Enforced {
				done, err := ac.service.MayEnforce(false)
				if err != nil {
					return nil, err
				}
				done()
			}
			return command.Enforce(*req.Enforced), nil
		},
		reply: func(w *response, _ fsm.Result) error {
			return w.sendJSON(http.StatusOK, typeJSON, api.Access{Enforced: ac.rules().Enforced()})
		},
	}, nil
}
