package httpapi

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client/api"
)

func (h *Handler) dispatch(w *answer, r *http.Request) error {
	res, arg, err := h.find(r.URL)
	if err != nil {
		return err
	}
	w.route = res.path
	r = h.follow(w, r)
	var asked method
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		asked = res.get
	case http.MethodPut:
		asked = res.put
	case http.MethodPost:
		asked = res.post
	case http.MethodPatch:
		asked = res.patch
	case http.MethodDelete:
		asked = res.delete
	case http.MethodOptions:
		w.Header().Set("Allow", res.allow)
		h.send(w, http.StatusNoContent, nil, nil)
		return nil
	}
	if asked.serve == nil {
		return &failure{
			status: http.StatusMethodNotAllowed, code: codeMethodNotAllowed, allow: res.allow,
			detail: r.Method + " is not offered here, only " + res.allow,
		}
	}
	if err := h.checkRoom(r, res); err != nil {
		return err
	}
	if err := h.checkOrigin(r); err != nil {
		return err
	}
	if err := h.checkForwarded(r); err != nil {
		return err
	}
	if err := h.checkCluster(r); err != nil {
		return err
	}
	if err := checkQuery(r, res); err != nil {
		return err
	}
	if err := checkHeaders(r, res); err != nil {
		return err
	}
	if asked.rule != anybody {
		if err := h.allow(w, r, asked.rule.check); err != nil {
			return err
		}
	}
	w.rule = asked.rule
	if w.place, err = h.begin(w, r, asked.rule); err != nil {
		return err
	}
	defer func() { w.place.End() }() // unless a watch has taken it over
	return asked.serve(w, r, arg)
}

// checkOrigin keeps out what a web page of another site has a browser send. A
// body is taken for JSON whatever its type is called, so a browser would not ask
// first, and one on a trusted network reaches what its page does not.
func (h *Handler) checkOrigin(r *http.Request) error {
	if h.origin.Check(r) == nil {
		return nil
	}
	return &failure{
		status: http.StatusForbidden, code: codeCrossOrigin,
		detail: "a browser sent this for a web page of another site, which may not change anything here; nothing was changed",
	}
}

// checkCluster refuses what is meant for another cluster. One that was made anew, or
// restored, answers at the same address, and has other revisions, leases and sessions
// by the same names.
func (h *Handler) checkCluster(r *http.Request) error {
	meant := r.Header[api.HeaderCluster]
	if meant == nil || meant[0] == h.clusterID {
		return nil
	}
	return &failure{
		status: http.StatusMisdirectedRequest, code: codeOtherCluster,
		detail: fmt.Sprintf("node %s belongs to cluster %s, and the request is for cluster %s; nothing was changed: revisions, leases and sessions of the one mean nothing to the other",
			h.node.ID(), h.clusterID, quote(meant[0])),
	}
}

// checkQuery refuses parameters that the call does not know: an answer must not
// be weaker than what was asked for, unnoticed.
func checkQuery(r *http.Request, res *resource) error {
	query, params := r.URL.RawQuery, res.params
	if !reads(r) {
		params = res.writeParams
	}
	if query == "" || res.anyQuery {
		return nil
	}
	if _, only := onlyLevel[query]; only && slices.Contains(params, "consistency") {
		return nil
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		return badRequest(codeInvalidParameter, "the query cannot be read: %v", err)
	}
	for name := range values {
		known := false
		for _, p := range params {
			known = known || p == name
		}
		if !known {
			return badRequest(codeUnsupportedParameter, "this version does not support the query parameter %s on this call: leave it out", quote(name))
		}
	}
	return nil
}

// Headers that would change what a write does, and that few calls honour. A read
// may ignore those that concern it.
var unsupportedHeaders = []string{api.HeaderIdempotencyKey, api.HeaderAnswered, api.HeaderSession, ifMatch, ifNoneMatch, "Content-Encoding"}

// notEncoded is a Content-Encoding that says nothing.
var notEncoded = []string{"identity"}

func checkHeaders(r *http.Request, res *resource) error {
	if reads(r) {
		return nil
	}
	if _, part := r.Header["Content-Range"]; part {
		return badRequest(codeUnsupportedHeader, "the body is a part of a value, as Content-Range says, and a value is written as a whole: send all of it, without that header; nothing was changed")
	}
	if given := r.Header[contentType]; given != nil && isForm(given[0]) {
		return badRequest(codeUnsupportedHeader, "the body is a multipart form, as Content-Type says, whose boundaries would become a part of the value: send the value by itself, as curl does with -T FILE or --data-binary @FILE in place of -F; nothing was changed")
	}
	for _, name := range unsupportedHeaders {
		if given, ok := r.Header[name]; ok && !slices.Contains(res.headers, name) && !slices.Equal(given, notEncoded) {
			return badRequest(codeUnsupportedHeader, "this version does not support the header %s on this call: leave it out", name)
		}
	}
	return nil
}

// isForm says whether a media type is that of a multipart form. The type that curl -d names
// for whatever it sends is another.
func isForm(mediaType string) bool {
	const form = "multipart/form-data"
	return len(mediaType) >= len(form) && strings.EqualFold(mediaType[:len(form)], form)
}

func emptyKey(*answer, *http.Request, string) error {
	return badRequest(codeEmptyKey, "a key has at least one byte: put it after /key/")
}
