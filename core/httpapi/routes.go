package httpapi

import (
	_ "embed"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/service"
)

// handlerFunc serves one call. Arg is the unescaped path argument, such as a key or a member id. It
// must not write anything before it returns an error.
type handlerFunc func(w *response, r *http.Request, arg string) error

// resource describes the methods of one path. A nil method is not allowed.
type resource struct {
	path                          string      // with arguments in braces
	get, put, post, patch, delete handlerFunc // get serves HEAD too
	params                        []string    // query parameters that reads accept
	writeParams                   []string    // query parameters that writes accept
	anyQuery                      bool        // ignore unknown parameters, and the body of a read
	headers                       []string    // the unsupportedHeaders that its writes do support
	data                          bool        // its writes change keys or leases, so Options.OnLostWrite counts them
	routine                       []string    // methods that write, but are audited only when they are refused

	allow  string // the Allow header
	policy struct{ get, put, post, patch, delete service.Policy }
}

// methods are those that a resource can have, in the order of the Allow header.
var methods = []string{http.MethodGet, http.MethodHead, http.MethodPut, http.MethodPost, http.MethodPatch, http.MethodDelete}

// bind sets the path of res, makes its reads refuse a body, lists its methods, and looks up who may
// call them.
func (res *resource) bind(path string) {
	res.path = path
	if res.get != nil && !res.anyQuery {
		res.get = withoutBody(res.get)
	}
	res.policy.get = service.PolicyOf("GET " + path)
	res.policy.put = service.PolicyOf("PUT " + path)
	res.policy.post = service.PolicyOf("POST " + path)
	res.policy.patch = service.PolicyOf("PATCH " + path)
	res.policy.delete = service.PolicyOf("DELETE " + path)
	res.allow = strings.Join(slices.DeleteFunc(slices.Clone(methods), func(name string) bool {
		handler, _ := res.method(name)
		return handler == nil
	}), ", ")
}

// method returns the handler and the policy of an HTTP method. The handler is nil if the
// method is not allowed.
func (res *resource) method(name string) (handlerFunc, service.Policy) {
	switch name {
	case http.MethodGet, http.MethodHead:
		return res.get, res.policy.get
	case http.MethodPut:
		return res.put, res.policy.put
	case http.MethodPost:
		return res.post, res.policy.post
	case http.MethodPatch:
		return res.patch, res.policy.patch
	case http.MethodDelete:
		return res.delete, res.policy.delete
	}
	return nil, service.Policy{}
}

func (res *resource) notAllowed(method string) error {
	return &failure{
		status: http.StatusMethodNotAllowed, code: api.CodeMethodNotAllowed, allow: res.allow,
		detail: method + " is not allowed here, only " + res.allow,
	}
}

type routes struct {
	key, member, lease, keepalive, session *resource            // paths with an argument
	admin                                  map[string]*resource // the same, by their templates
	fixed                                  map[string]*resource // the others
	summary                                string               // for a client that asks for an unknown path
}

// newRoutes returns the route table. Each method names its steps in the pipeline. Package access has
// the table of who may call it.
func (h *Handler) newRoutes() routes {
	keyed := []string{api.HeaderIdempotencyKey, api.HeaderAnswered}
	idempotent := append([]string{api.HeaderSession}, keyed...)
	described := append([]string{api.HeaderMessage}, idempotent...)
	keys := &resource{get: emptyKey, post: write(h, pathArg, h.readJSON, h.postKeys), delete: emptyKey, headers: described, data: true, routine: methods}
	r := routes{
		key: &resource{
			get:    read(h, h.parseGetKey, h.getKey),
			put:    write(h, h.parsePutKey, h.readBody, h.putKey),
			delete: write(h, h.parseDeleteKey, noBody, deleteKey),
			params: slices.Concat([]string{"rev", "raw"}, atParams, readParams), writeParams: []string{"lease", "prev", "raw"},
			headers: append([]string{ifMatch, ifNoneMatch}, described...), data: true, routine: methods,
		},
		member: &resource{
			patch:       change(h, h.readJSON, h.patchMember),
			delete:      change(h, noBody, h.deleteMember),
			writeParams: []string{"force"},
		},
		lease: &resource{
			get:    read(h, h.parseGetLease, h.getLease),
			delete: change(h, noBody, deleteLease),
			params: readParams, headers: idempotent, data: true, routine: methods,
		},
		keepalive: &resource{post: change(h, noBody, h.keepLease), headers: idempotent, data: true, routine: methods},
		session:   &resource{delete: change(h, noBody, deleteSession), headers: keyed, routine: methods},
		admin:     h.adminRoutes(),
		fixed: map[string]*resource{
			"/key":  keys,
			"/key/": keys,
			"/keys": {
				get:    read(h, h.parseGetKeys, h.getKeys),
				delete: write(h, parseDeleteKeys, noBody, deleteKeys),
				params: listParams, writeParams: append([]string{"prev", "all"}, rangeParams...), headers: described, data: true, routine: methods,
			},
			pathHistory: {
				get:    read(h, h.parsePast(pastChanges), h.getHistory),
				delete: write(h, parseExplicitRange, noBody, deleteHistory),
				params: historyParams, writeParams: explicitParams, headers: idempotent,
			},
			"/leases": {
				get:    read(h, h.parseRead, h.getLeases),
				post:   write(h, pathArg, h.readJSON, postLease),
				params: readParams, headers: idempotent, data: true, routine: methods,
			},
			"/settings": {
				get:    read(h, h.parseRead, h.getSettings),
				patch:  write(h, pathArg, h.readJSON, h.patchSettings),
				params: readParams, headers: idempotent,
			},
			"/usage": {
				get:    read(h, parseGetUsage, h.getUsage),
				params: append([]string{"prefix", "limit"}, readParams...),
			},
			"/quotas": {
				get:    read(h, h.parseRead, h.getQuotas),
				put:    write(h, parseQuotaPrefix, h.readJSON, h.putQuota),
				delete: write(h, parseQuotaPrefix, noBody, deleteQuota),
				params: readParams, writeParams: []string{"prefix"}, headers: idempotent,
			},
			pathArchives: {
				post:        write(h, parseArchiveName, h.readJSON, postArchive),
				delete:      write(h, parseArchiveName, noBody, deleteArchive),
				writeParams: []string{"name"}, headers: idempotent,
				routine: []string{http.MethodPost}, // an archiver reports every minute
			},
			"/txn":      {post: write(h, parseBulk, h.readJSON, h.postTxn), writeParams: []string{"bulk"}, headers: described, data: true, routine: methods},
			"/diff":     {get: read(h, h.parsePast(pastDiff), h.getDiff), params: historyParams},
			pathRevert:  {post: write(h, parseExplicitRange, h.readJSON, h.postRevert), writeParams: explicitParams, headers: described, data: true},
			"/compact":  {post: write(h, pathArg, h.readJSON, postCompact), headers: idempotent},
			"/sessions": {post: change(h, noBody, postSession), headers: keyed, routine: methods},
			pathStream:  {post: h.postStream, routine: methods},
			pathWatch:   {get: h.getWatch, post: h.postWatch, params: watchParams, routine: methods},
		},
	}
	maps.Copy(r.fixed, h.clusterRoutes())
	maps.Copy(r.fixed, h.accessRoutes())
	for path, res := range r.named() {
		res.bind(path)
	}
	keys.allow = http.MethodPost // its other handlers only report that the key is missing
	r.summary = summarize(r.named())
	return r
}

// clusterRoutes returns the fixed paths for operators and for other nodes.
func (h *Handler) clusterRoutes() map[string]*resource {
	return map[string]*resource{
		"/status":       {get: h.getStatus},
		"/cluster":      {get: h.getCluster},
		"/overview":     {get: h.getOverview},
		"/timeline":     {get: h.getTimeline, params: timelineParams},
		"/healthz":      {get: getHealth, anyQuery: true},
		"/readyz":       {get: h.getReady, anyQuery: true},
		"/metrics":      {get: h.getMetrics, anyQuery: true},
		"/diagnostics":  {get: h.getDiagnostics},
		"/openapi.json": {get: getOpenAPI},

		"/join":       {post: change(h, h.readJSON, h.postJoin)},
		"/leader":     {post: change(h, h.readJSON, h.postLeader)},
		"/encryption": {get: h.getEncryption, put: change(h, h.readJSON, h.putEncryption)},
		pathBackup:    {get: read(h, parseGetBackup, h.getBackup), params: readParams},
		"/log":        {get: read(h, h.parseGetLog, h.getLog), params: []string{"after"}},
		pathLogBase:   {get: read(h, h.parseGetLog, h.getLogBase)},

		leaderlink.PathReadIndex: {get: h.getReadIndex},
		pathChecksums:            {get: h.getChecksums},
		leaderlink.PathTokenUse:  {post: h.postTokenUse, routine: methods},
		leaderlink.PathCall:      {post: h.postCall, anyQuery: true, routine: methods},
	}
}

// accessRoutes returns the fixed paths of access control.
func (h *Handler) accessRoutes() map[string]*resource {
	return map[string]*resource{
		"/access": {get: read(h, h.parseRead, h.accounts.getAccess), patch: change(h, h.readJSON, h.accounts.patchAccess), params: readParams},
		"/users":  {get: read(h, h.parseRead, h.accounts.getUsers), post: change(h, h.readJSON, h.accounts.postUser), params: readParams},
		"/roles":  {get: read(h, h.parseRead, h.accounts.getRoles), post: change(h, h.readJSON, h.accounts.postRole), params: readParams},
		"/login":  {get: h.getLogin, post: h.postLogin, delete: withoutBody(h.deleteLogin)},
		"/tokens": {
			get:    read(h, h.parseGetTokens, h.getTokens),
			post:   change(h, h.readJSON, h.postToken),
			params: append([]string{"all"}, readParams...),
		},
	}
}

// named returns all resources by path template.
func (r *routes) named() map[string]*resource {
	all := maps.Clone(r.fixed)
	delete(all, "/key/") // an alias of /key
	maps.Copy(all, r.admin)
	all["/key/{key}"], all["/cluster/{id}"] = r.key, r.member
	all["/leases/{id}"], all["/leases/{id}/keepalive"] = r.lease, r.keepalive
	all["/sessions/{id}"] = r.session
	return all
}

// summarize lists the first segments of the paths that clients can call.
func summarize(all map[string]*resource) string {
	roots := map[string]bool{}
	for path := range all {
		forNodes := func(method string) bool { return access.RequirementOf(method+" "+path) == access.NeedsNode }
		if !slices.ContainsFunc(methods, forNodes) {
			first, _, _ := strings.Cut(path[1:], "/")
			roots["/"+first] = true
		}
	}
	return strings.Join(slices.Sorted(maps.Keys(roots)), ", ")
}

// adminRoutes returns the routes below /users, /roles, /restore and /tokens. A segment in braces
// matches any name.
func (h *Handler) adminRoutes() map[string]*resource {
	return map[string]*resource{
		"/users/{name}":              {get: read(h, h.parseRead, h.accounts.getUser), delete: change(h, noBody, deleteUser), params: readParams},
		"/users/{name}/password":     {put: change(h, h.readJSON, h.accounts.putPassword)},
		"/users/{name}/roles/{role}": {put: change(h, noBody, h.accounts.putUserRole), delete: change(h, noBody, h.accounts.deleteUserRole)},
		"/roles/{name}":              {get: read(h, h.parseRead, h.accounts.getRole), delete: change(h, noBody, deleteRole), params: readParams},
		"/roles/{name}/grant":        {post: change(h, h.readJSON, h.accounts.postGrant)},
		"/roles/{name}/revoke":       {post: change(h, h.readJSON, h.accounts.postRevoke)},
		"/tokens/{id}":               {delete: change(h, noBody, h.deleteToken)},
		"/restore/{id}": {
			put:         write(h, parseRestorePart, h.readBody, h.restorer.putRestorePart),
			post:        write(h, parseRestoreID, h.readJSON, h.restorer.postRestore),
			delete:      write(h, parseRestoreID, noBody, deleteRestore),
			writeParams: []string{"offset", "exact"},
			routine:     []string{http.MethodPut, http.MethodDelete}, // the parts of a backup change nothing yet
		},
	}
}

// matches reports whether path matches template, and returns its first argument.
func matches(template, path string) (name string, ok bool) {
	wanted, got := strings.Split(template, "/"), strings.Split(path, "/")
	if len(wanted) != len(got) {
		return "", false
	}
	for i, want := range wanted {
		named := strings.HasPrefix(want, "{")
		if named && got[i] == "" || !named && got[i] != want {
			return "", false
		}
		if named && name == "" {
			name = got[i]
		}
	}
	return name, true
}

// lastSegment returns the last segment of a path, unescaped.
func lastSegment(u *url.URL) string {
	path := u.EscapedPath()
	name, _ := url.PathUnescape(path[strings.LastIndexByte(path, '/')+1:]) // it was parsed before
	return name
}

// find routes by the path exactly as it was sent. Cleaning or unescaping it would misroute keys
// such as ".." or "a%2Fb".
func (h *Handler) find(u *url.URL) (res *resource, arg string, err error) {
	path := u.EscapedPath()
	if res = h.routes.fixed[path]; res != nil {
		return res, "", nil
	}
	if arg, ok := strings.CutPrefix(path, "/key/"); ok {
		res = h.routes.key
		arg, err = url.PathUnescape(arg)
		return res, arg, err
	}
	if arg, ok := strings.CutPrefix(path, "/leases/"); ok && arg != "" {
		res = h.routes.lease
		if id, keep := strings.CutSuffix(arg, "/keepalive"); keep {
			res, arg = h.routes.keepalive, id
		}
		arg, err = url.PathUnescape(arg)
		return res, arg, err
	}
	if arg, ok := strings.CutPrefix(path, "/sessions/"); ok && arg != "" {
		return h.routes.session, arg, nil
	}
	if arg, ok := strings.CutPrefix(path, "/cluster/"); ok && arg != "" {
		res = h.routes.member
		arg, err = url.PathUnescape(arg)
		return res, arg, err
	}
	for template, res := range h.routes.admin {
		if name, ok := matches(template, path); ok {
			name, err = url.PathUnescape(name)
			return res, name, err
		}
	}
	if intended := h.suggestPath(path); intended != "" {
		return nil, "", &failure{
			status: http.StatusNotFound, code: api.CodeNotFound,
			detail: "there is nothing at " + quote(path) + ", which has an extra slash: use " + quote(intended),
		}
	}
	return nil, "", &failure{
		status: http.StatusNotFound, code: api.CodeNotFound,
		detail: "there is nothing at " + quote(path) + ": keyval serves " + h.routes.summary + "; /openapi.json describes each",
	}
}

// suggestPath returns the intended path for one with extra slashes, as in
// http://localhost:11000//status/, or "" if there is none.
func (h *Handler) suggestPath(path string) string {
	one := "/" + strings.TrimLeft(path, "/")
	if fixed := strings.TrimRight(one, "/"); h.routes.fixed[fixed] != nil {
		return fixed
	}
	if one != path && strings.HasPrefix(one, "/key/") {
		return one
	}
	return ""
}

// checkRequest refuses a request that exceeds the connection limit, comes from the wrong origin or
// cluster, was wrongly forwarded, or has an unsupported parameter or header.
func (h *Handler) checkRequest(w *response, r *http.Request, res *resource) error {
	if err := refuseOverLimit(w, r, res); err != nil {
		return err
	}
	if err := h.checkOrigin(r); err != nil {
		return err
	}
	if err := h.checkForwarded(r); err != nil {
		return err
	}
	if err := checkTag(w, r); err != nil {
		return err
	}
	if err := h.checkCluster(r); err != nil {
		return err
	}
	if err := checkQuery(r, res); err != nil {
		return err
	}
	return checkHeaders(r, res)
}

// checkOrigin refuses cross-origin requests from browsers (CSRF). Bodies are parsed as JSON
// regardless of Content-Type, so a browser would send no preflight request, and a browser on a
// trusted network can reach nodes that the page's own site cannot.
func (h *Handler) checkOrigin(r *http.Request) error {
	if h.origin.Check(r) == nil {
		return nil
	}
	return &failure{
		status: http.StatusForbidden, code: api.CodeCrossOrigin,
		detail: "cross-origin request refused: a web page on another site may not make changes here; nothing was changed",
	}
}

// checkForwarded refuses a request that a node of another cluster forwarded. That happens when a
// former leader loses its data directory and bootstraps a new cluster at the same address.
func (h *Handler) checkForwarded(r *http.Request) error {
	in := r.Header[api.HeaderForwardedIn]
	if in == nil || in[0] == h.clusterID {
		return nil
	}
	return &failure{
		status: http.StatusServiceUnavailable, code: api.CodeNotLeader, retry: true,
		detail: fmt.Sprintf("node %s does not lead cluster %s, from which the request was forwarded: it belongs to cluster %s; nothing was changed, try again soon",
			h.node.ID(), quote(in[0]), h.clusterID),
	}
}

// checkCluster refuses a request that is meant for another cluster. A recreated or restored cluster
// answers at the same address, and uses the same numbers for different revisions, leases and
// sessions.
func (h *Handler) checkCluster(r *http.Request) error {
	intended := r.Header[api.HeaderCluster]
	if intended == nil || intended[0] == h.clusterID {
		return nil
	}
	return &failure{
		status: http.StatusMisdirectedRequest, code: api.CodeOtherCluster,
		detail: fmt.Sprintf("node %s belongs to cluster %s, and the request is for cluster %s; nothing was changed: revisions, leases and sessions are not valid across clusters",
			h.node.ID(), h.clusterID, quote(intended[0])),
	}
}

// isRead reports whether r only reads.
func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// checkQuery refuses unknown query parameters, so that a response is never silently weaker than
// what was requested.
func checkQuery(r *http.Request, res *resource) error {
	query, params := r.URL.RawQuery, res.params
	if !isRead(r) {
		params = res.writeParams
	}
	if query == "" || res.anyQuery {
		return nil
	}
	if _, only := levelQueries[query]; only && slices.Contains(params, "consistency") {
		return nil
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		return badRequest(api.CodeInvalidParameter, "malformed query: %v", err)
	}
	for name := range values {
		known := false
		for _, p := range params {
			known = known || p == name
		}
		if !known {
			return badRequest(api.CodeUnsupportedParameter, "this version does not support the query parameter %s on this call: %s", quote(name), parameterAdvice(name))
		}
	}
	return nil
}

const expiryAdvice = `to let a key expire, send {"ttl": SECONDS} to POST /leases, and write the key with `

// parameterAdvice says what to do about an unsupported query parameter. It knows those of Consul and of
// etcd's first API, without which a call would mean something else.
func parameterAdvice(name string) string {
	switch strings.ToLower(name) {
	case "ttl":
		return expiryAdvice + "?lease=ID"
	case "lease", "lease_id", "leaseid":
		return "to attach a key to a lease, use PUT /key/KEY?lease=ID; to list a lease's keys, use GET /leases/ID"
	case "raw":
		return "for a key's raw value, use GET /key/KEY?raw"
	case "recurse", "recursive":
		return "for all keys with a prefix, use /keys?prefix=PREFIX or /watch?prefix=PREFIX"
	case "cas", "previndex", "prevexist", "prevvalue":
		return "for a conditional write, send the header If-Match or If-None-Match, or use POST /txn"
	case "acquire", "release":
		return "for a lock, write the key with ?lease=ID and the header If-None-Match: *, and revoke the lease to release it"
	case "consistent", "quorum":
		return "for a read that sees all acknowledged writes, use ?consistency=linearizable, which is the default"
	}
	return "leave it out"
}

// Headers that would change the meaning of a write, and that only some calls support. Reads may
// ignore them.
var unsupportedHeaders = []string{api.HeaderIdempotencyKey, api.HeaderAnswered, api.HeaderSession, api.HeaderMessage, ifMatch, ifNoneMatch, "Content-Encoding"}

// notEncoded is the Content-Encoding that means no encoding.
var notEncoded = []string{"identity"}

func checkHeaders(r *http.Request, res *resource) error {
	if isRead(r) {
		return nil
	}
	if _, part := r.Header["Content-Range"]; part {
		return badRequest(api.CodeUnsupportedHeader, "partial writes with Content-Range are not supported: send the whole value without that header; nothing was changed")
	}
	if given := r.Header[contentType]; given != nil && isForm(given[0]) {
		return badRequest(api.CodeUnsupportedHeader, "the Content-Type is a multipart form, whose boundaries would become part of the value: send the raw value, for example with curl -T FILE or --data-binary @FILE instead of -F; nothing was changed")
	}
	for _, name := range unsupportedHeaders {
		if given, ok := r.Header[name]; ok && !slices.Contains(res.headers, name) && !slices.Equal(given, notEncoded) {
			return badRequest(api.CodeUnsupportedHeader, "this version does not support the header %s on this call: leave it out", name)
		}
	}
	return nil
}

// isForm reports whether mediaType is a multipart form. It does not match the URL-encoded form
// type, which curl -d sends for any body.
func isForm(mediaType string) bool {
	const form = "multipart/form-data"
	return len(mediaType) >= len(form) && strings.EqualFold(mediaType[:len(form)], form)
}

func emptyKey(*response, *http.Request, string) error {
	return badRequest(api.CodeEmptyKey, "empty key: put the key after /key/")
}

// openAPI describes every call except those between nodes. A test checks the handlers against it.
//
//go:embed openapi.json
var openAPI []byte

func getOpenAPI(w *response, _ *http.Request, _ string) error {
	w.send(http.StatusOK, typeJSON, openAPI)
	return nil
}
