//go:build long

package program_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/scanner"
	"go/token"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdapi"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

// protectedRoutes refuse any credential that belongs to neither a user nor a member, whatever the
// request contains.
var protectedRoutes = map[string]string{
	"/key": "POST", "/key/{key}": "GET PUT DELETE", "/keys": "GET DELETE", "/txn": "POST", "/compact": "POST",
	"/history": "GET DELETE", "/diff": "GET", "/revert": "POST",
	"/leases": "GET POST", "/leases/{id}": "GET DELETE", "/leases/{id}/keepalive": "POST",
	"/sessions": "POST", "/sessions/{id}": "DELETE", "/stream": "POST", "/watch": "GET POST",

	"/usage": "GET", "/quotas": "GET PUT DELETE",
	"/settings": "GET PATCH", "/encryption": "GET PUT", "/access": "GET PATCH",
	"/users": "GET POST", "/users/{name}": "GET DELETE", "/users/{name}/password": "PUT", "/users/{name}/roles/{role}": "PUT DELETE",
	"/roles": "GET POST", "/roles/{name}": "GET DELETE", "/roles/{name}/grant": "POST", "/roles/{name}/revoke": "POST",
	"/tokens": "GET POST", "/tokens/{id}": "DELETE", "/login": "GET DELETE",

	"/cluster": "GET", "/cluster/{id}": "PATCH DELETE", "/leader": "POST", "/overview": "GET", "/timeline": "GET",
	"/backup": "GET", "/restore/{id}": "PUT POST DELETE", "/metrics": "GET", "/diagnostics": "GET",
	"/log": "GET", "/log/base": "GET", "/archives": "POST DELETE",

	"/read-index": "GET", "/checksums": "GET", "/token-use": "POST", "/call": "POST",
	"/certificate/key": "POST", "/certificate/prepare": "POST", "/certificate/take": "POST", "/certificate/rotate": "POST",
}

// placeRoutes accept other credentials too, or read the body first. Each is in matrixRequests.
var placeRoutes = map[string]string{"/status": "GET", "/login": "POST", "/join": "POST", "/certificate": "POST"}

// publicRoutes need no credential.
var publicRoutes = map[string]string{
	"/healthz": "GET", "/readyz": "GET", "/livez": "GET", "/health": "GET", "/version": "GET", "/openapi.json": "GET",
	"/ui": "GET", "/ui/": "GET",
}

// protectedMethods are the methods of etcd's API that need a user, by service.
var protectedMethods = map[string]string{
	"etcdserverpb.KV":          "Range RangeStream Put DeleteRange Txn Compact",
	"etcdserverpb.Watch":       "Watch",
	"etcdserverpb.Lease":       "LeaseGrant LeaseRevoke LeaseKeepAlive LeaseTimeToLive LeaseLeases",
	"etcdserverpb.Cluster":     "MemberAdd MemberRemove MemberUpdate MemberList MemberPromote",
	"etcdserverpb.Maintenance": "Alarm Status Defragment Hash HashKV Snapshot MoveLeader Downgrade",
	"etcdserverpb.Auth": "AuthEnable AuthDisable UserAdd UserGet UserList UserDelete UserChangePassword UserGrantRole " +
		"UserRevokeRole RoleAdd RoleGet RoleList RoleDelete RoleGrantPermission RoleRevokePermission",
	"v3lockpb.Lock":         "Lock Unlock",
	"v3electionpb.Election": "Campaign Proclaim Leader Observe Resign",
}

var publicMethods = map[string]string{"etcdserverpb.Auth": "Authenticate AuthStatus", "grpc.health.v1.Health": "Check List Watch"}

// harmlessCommands never revoke access. Every other command needs a row.
var harmlessCommands = strings.Fields(`noop write txn revert purge configure stage_backup grant_lease keep_lease revoke_lease
	open_session close_session init_cluster set_min_version hold_history add_user add_role grant_role use_token
	announce_member withdraw_member set_quota report_archive forget_archive age_leases`)

// spelledOut formats each pair of a key and a word of its value.
func spelledOut(format string, tables ...map[string]string) (all []string) {
	for _, table := range tables {
		for key, words := range table {
			for word := range strings.FieldsSeq(words) {
				all = append(all, fmt.Sprintf(format, key, word))
			}
		}
	}
	slices.Sort(all)
	return all
}

const routeFormat, methodFormat = "%[2]s %[1]s", "/%s/%s"

// unswept returns the trials of the credentials that are neither a user's nor a member's, once for
// each kind of credential and each set of abilities.
func (m *matrix) unswept(all trials) (due trials) {
	before := maps.Clone(m.swept)
	for _, tr := range all {
		if kind := fmt.Sprint(tr.credential.name, tr.after()); !tr.after().include(canEnter) && !before[kind] {
			m.swept[kind] = true
			due = append(due, tr)
		}
	}
	return due
}

var pathParameter = regexp.MustCompile(`\{\w+\}`)

// sweep tries every protected route and method.
func (tr *trial) sweep() error {
	v := tr.m.visit(tr.credential, tr.at)
	defer v.close()
	var errs []error
	try := func(name string, call func(context.Context) error) {
		if len(errs) < 5 { // more would only take time
			if err := labeled(name, expect(false, nil, call)); err != nil {
				errs = append(errs, err)
			}
		}
	}
	for _, route := range spelledOut(routeFormat, protectedRoutes) {
		method, path, _ := strings.Cut(pathParameter.ReplaceAllString(route, "1"), " ")
		if strings.HasPrefix(path, "/certificate/") && tr.m.absent.include(canFetchKey) {
			continue
		}
		try(route, func(ctx context.Context) error { return v.call(ctx, v.http2, method, path, nil, struct{}{}, nil) })
	}
	for _, method := range spelledOut(methodFormat, protectedMethods) {
		empty := dynamicpb.NewMessage(describeMethod(method).Input())
		if (tr.ofClient || tr.m.anyClient != nil) && strings.HasSuffix(method, "/Alarm") { // a client certificate needs no user to list them
			action := empty.Descriptor().Fields().ByName("action")
			empty.Set(action, protoreflect.ValueOfEnum(action.Enum().Values().ByName("DEACTIVATE").Number()))
		}
		try(method, func(ctx context.Context) error { return overGRPC(ctx, v, method, empty, ignoreResponse) })
		if path := jsonPath(method); path != "" {
			try(path, func(ctx context.Context) error { return overJSON(ctx, v, method, empty, ignoreResponse) })
		}
	}
	return errors.Join(errs...)
}

// checkRoutesComplete compares the tables of routes with what a node serves.
func (m *matrix) checkRoutesComplete() {
	v := m.visit(m.newCredential("no credential", nothing), m.voters[0])
	defer v.close()
	m.checkOpenAPI()
	m.checkUndocumentedRoutes(v)
	m.checkServices(v)
}

func (m *matrix) checkOpenAPI() {
	var spec struct {
		Paths      map[string]map[string]json.RawMessage
		Components struct{ SecuritySchemes map[string]any }
	}
	m.require(m.voters[0].getJSON("/openapi.json", &spec))
	if len(spec.Paths) == 0 || len(spec.Components.SecuritySchemes) == 0 {
		m.t.Fatal("/openapi.json has no paths or no security schemes")
	}
	known := spelledOut(routeFormat, protectedRoutes, placeRoutes, publicRoutes)
	for path, item := range spec.Paths {
		for method := range item {
			if route := strings.ToUpper(method) + " " + path; method != "parameters" && !slices.Contains(known, route) {
				m.t.Errorf("%s is not in the matrix: add it to protectedRoutes", route)
			}
		}
	}
	for scheme := range spec.Components.SecuritySchemes {
		if !slices.ContainsFunc(userCredentials[:], func(c userCredential) bool { return c.scheme == scheme }) {
			m.t.Errorf("the security scheme %s is not in the matrix: add it to userCredentials", scheme)
		}
	}
}

// checkUndocumentedRoutes finds routes that /openapi.json omits. If a path appears in the servers'
// source but in no table, a node must not serve it.
func (m *matrix) checkUndocumentedRoutes(v *visitor) {
	paths := pathLiterals(m.t, "../../../../core/httpapi", "../../../../core/leaderlink", "../../internal/security/authority", "../../internal/etcd/etcdapi", "../../internal/server/ports", "../../internal/base/reply", "../../internal/server", "../../internal/web/ui")
	if !slices.Contains(paths, "/checksums") || !slices.Contains(paths, "/certificate/key") {
		m.t.Fatalf("found the paths %q, want the routes for nodes among them", paths)
	}
	for _, path := range paths {
		if protectedRoutes[path]+placeRoutes[path]+publicRoutes[path] != "" || strings.HasSuffix(path, "/") {
			continue
		}
		err := v.call(m.t.Context(), v.http2, http.MethodPost, path, nil, struct{}{}, nil)
		if p, _ := errors.AsType[problemError](err); p.code != "not_found" {
			m.t.Errorf("%s is served (%v), and is not in the matrix: add it to protectedRoutes", path, err)
		}
	}
}

var pathLiteral = regexp.MustCompile(`^"(?:[A-Z]+ )?(/[a-z][a-z0-9/_{}-]*)"$`)

// pathLiterals returns the strings that look like paths in the packages in dirs, without their tests.
func pathLiterals(t *testing.T, dirs ...string) (paths []string) {
	t.Helper()
	for _, dir := range dirs {
		files, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("no source in %s: %v", dir, err)
		}
		for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
			source := []byte(readFile(t, file))
			var s scanner.Scanner
			s.Init(token.NewFileSet().AddFile(file, -1, len(source)), source, nil, 0)
			for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
				if match := pathLiteral.FindStringSubmatch(text); match != nil {
					paths = append(paths, match[1])
				}
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// checkServices goes through all gRPC services that package etcdapi links.
func (m *matrix) checkServices(v *visitor) {
	guarded, public := spelledOut(methodFormat, protectedMethods), spelledOut(methodFormat, publicMethods)
	for _, method := range linkedMethods() {
		isStream := slices.ContainsFunc(matrixStreams, func(s stream) bool { return s.method == method })
		switch {
		case slices.Contains(guarded, method) && etcdapi.IsLongLived(method) && !isStream:
			m.t.Errorf("%s stays open, and is not in matrixStreams", method)
		case !slices.Contains(guarded, method) && !slices.Contains(public, method):
			err := overGRPC(m.t.Context(), v, method, dynamicpb.NewMessage(describeMethod(method).Input()), ignoreResponse)
			if status.Code(err) != codes.Unimplemented {
				m.t.Errorf("%s is served (%v), and is not in the matrix: add it to protectedMethods", method, err)
			}
		}
	}
}

func linkedMethods() (all []string) {
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				all = append(all, fmt.Sprintf(methodFormat, service.FullName(), service.Methods().Get(j).Name()))
			}
		}
	}
	return all
}

// Each kind of token is a credential in the matrix, and each command is a row or harmless.
func TestAccessMatrixIsComplete(t *testing.T) {
	t.Parallel()
	for number, name := range commandpb.Token_Kind_name {
		if !slices.ContainsFunc(userCredentials[:], func(c userCredential) bool { return c.kind == commandpb.Token_Kind(number) }) {
			t.Errorf("tokens of %s are not in the matrix: add them to userCredentials", name)
		}
	}
	covered := append([]string{"change_access", "enforce", "compact"}, harmlessCommands...) // see tryEnforcement and tryCompaction
	for _, e := range userEndings {
		covered = append(covered, e.command)
	}
	for _, e := range nodeEndings {
		covered = append(covered, e.command)
	}
	for _, oneof := range []protoreflect.OneofDescriptor{
		new(commandpb.Command).ProtoReflect().Descriptor().Oneofs().ByName("op"),
		new(commandpb.ChangeAccess).ProtoReflect().Descriptor().Oneofs().ByName("change"),
	} {
		for i := range oneof.Fields().Len() {
			if field := oneof.Fields().Get(i); !slices.Contains(covered, string(field.Name())) {
				t.Errorf("%s is not in the matrix: add a row to userEndings or nodeEndings, or add it to harmlessCommands", field.FullName())
			}
		}
	}
}
