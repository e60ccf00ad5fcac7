package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi/internal/buffer"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

const (
	headerRevision = api.HeaderRevision
	headerTerm     = api.HeaderTerm
	headerNode     = api.HeaderNode
)

// keyRead is the parsed path and query of a read of one key.
type keyRead struct {
	key      string
	revision uint64 // 0 for the latest
	at       moment
	raw      []string // the media type that ?raw asks for, or nil
}

func (h *Handler) parseGetKey(r *http.Request, key string) (k keyRead, o node.ReadOptions, err error) {
	if k.key = key; len(key) > h.node.Limits().Key {
		return k, o, checkKey([]byte(key), h.node.Limits())
	}
	mentions := func(text string) bool { return strings.Contains(r.URL.RawQuery, text) }
	if mentions("rev") || mentions("at") || mentions("raw") || mentions("%") {
		p := parseParameters(r.URL.RawQuery)
		k.raw = p.raw()
		if k.revision, k.at = p.revision(), p.moment("at"); k.revision != 0 && k.at.given {
			p.fail("rev cannot be combined with at or at_revision: give only one")
		}
		if p.err != nil {
			return k, o, p.err
		}
	}
	o, err = h.readOptions(r)
	return k, o, err
}

// raw returns the media type for a value's own bytes, or nil if the query does not ask for them. A value
// is another user's text, so no type that a browser runs may be added.
func (p *parameters) raw() []string {
	switch text := p.text("raw"); {
	case !p.has("raw"):
		return nil
	case text == "json":
		return typeJSON
	case text != "" && text != "true" && text != "1":
		p.fail("invalid raw %s: use ?raw for the stored bytes, or ?raw=json to label them as JSON", quote(text))
	}
	return typeBytes
}

func (h *Handler) getKey(w *response, r *http.Request, k keyRead, info readInfo) (err error) {
	key, revision := k.key, k.revision
	if err := w.caller.Allow(r.Context(), func(u *access.User) error { return u.CheckRead([]byte(key)) }); err != nil {
		return err
	}
	var read node.Read
	switch {
	case k.at.given:
		read, err = h.readAt(w, r, key, k.at)
	case revision != 0:
		if read, err = h.node.GetAt([]byte(key), revision); err == nil {
			err = h.checkRecent(w, revision)
		}
	default:
		read = h.node.Get([]byte(key))
	}
	if err != nil {
		return historyFailure(err)
	}
	mediaType := k.raw
	if mediaType == nil && wantsBytes(r.Header["Accept"]) {
		mediaType = typeBytes
	}
	info.asJSON = mediaType == nil
	header := w.Header()
	setReadHeaders(header, info, read)
	if !read.Found {
		return noSuchKey(key)
	}
	if unchanged(r, read.ModRevision, info.asJSON) {
		w.send(http.StatusNotModified, nil, nil)
		return nil
	}
	if !info.asJSON {
		if w.isStreamResult() || read.Value.Packed() { // the response holds a copy
			if err := h.memory.reserve(w, r, read.Value.Len()); err != nil {
				return err
			}
		}
		if wantsPart(r) {
			return w.sendPart(r, mediaType, read.Value.Bytes())
		}
		w.send(http.StatusOK, mediaType, read.Value.Bytes())
		return nil
	}
	if err := h.memory.reserve(w, r, read.Value.Len()/2*3); err != nil {
		return err
	}
	body := buffer.Get()
	*body = append(*body, '{')
	var inBase64 bool
	if *body, inBase64 = appendString(*body, key); inBase64 {
		header[api.HeaderKeyEncoding] = base64Value
	}
	*body = append(*body, ':')
	if read.Value.Use(func(value []byte) { *body, inBase64 = appendString(*body, value) }); inBase64 {
		header[api.HeaderEncoding] = base64Value
	}
	*body = append(*body, '}', '\n')
	w.send(http.StatusOK, typeJSON, *body)
	buffer.Put(body)
	return nil
}

func noSuchKey(key string) *failure {
	return &failure{status: http.StatusNotFound, code: api.CodeKeyNotFound, detail: "there is no key " + quote(key)}
}

// setReadHeaders sets the headers that say how fresh a read is. This is the hot path, so the
// numbers share one string and the values one slice.
func setReadHeaders(header http.Header, info readInfo, read node.Read) {
	var digits [96]byte
	text := strconv.AppendUint(digits[:0], read.Revision, 10)
	revision := len(text)
	text = strconv.AppendUint(text, read.Term, 10)
	term := len(text)
	text = strconv.AppendInt(text, info.age.Milliseconds(), 10)
	age := len(text)
	if text = append(text, '"'); info.asJSON {
		text = append(text, jsonMark)
	}
	text = strconv.AppendUint(text, read.ModRevision, 10)
	text = append(text, '"')
	all := string(text)
	values := []string{all[:revision], all[revision:term], all[term:age], all[age:]}
	header[headerRevision] = values[0:1:1]
	header[headerTerm] = values[1:2:2]
	header[api.HeaderConsistency] = levels[info.level]
	if info.level == node.ReadStale && info.age != node.UnknownAge {
		header[api.HeaderStale] = values[2:3:3]
	}
	if read.Found {
		header[etag] = values[3:4:4]
	}
}

// appendString appends s as a JSON string: in base64 when it is not UTF-8.
func appendString[T string | []byte](b []byte, s T) (extended []byte, inBase64 bool) {
	b = append(b, '"')
	if !validUTF8(s) {
		return append(base64.StdEncoding.AppendEncode(b, []byte(s)), '"'), true
	}
	const hex = "0123456789abcdef"
	start := 0
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		b = append(b, s[start:i]...)
		start = i + 1
		switch c {
		case '"', '\\':
			b = append(b, '\\', c)
		case '\n':
			b = append(b, '\\', 'n')
		case '\r':
			b = append(b, '\\', 'r')
		case '\t':
			b = append(b, '\\', 't')
		default:
			b = append(b, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		}
	}
	return append(append(b, s[start:]...), '"'), false
}

func validUTF8[T string | []byte](s T) bool {
	switch s := any(s).(type) {
	case string:
		return utf8.ValidString(s)
	case []byte:
		return utf8.Valid(s)
	}
	return false
}

// wireKeyValue converts a key for a response.
func wireKeyValue(kv fsm.KeyValue) api.KeyValue {
	return api.KeyValue{
		Key: kv.Key, Value: kv.Value.Bytes(),
		CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Lease: formatLease(kv.Lease),
	}
}

// wireKeyOf converts a key of a lease, without its value.
func wireKeyOf(key, lease string, r node.Read) api.KeyValue {
	return api.KeyValue{Key: key, CreateRevision: r.CreateRevision, ModRevision: r.ModRevision, Version: r.Version, Lease: lease}
}

// appendKeyValue appends the JSON of wireKeyValue(kv), without the cost of encoding/json.
func appendKeyValue(b []byte, kv fsm.KeyValue, withValue bool) []byte {
	asText := validUTF8(kv.Key)
	b = append(b, `{"key":`...)
	if withValue {
		kv.Value.Use(func(value []byte) {
			asText = asText && validUTF8(value)
			b = appendAs(append(appendAs(b, kv.Key, asText), `,"value":`...), value, asText)
		})
	} else {
		b = appendAs(b, kv.Key, asText)
	}
	b = append(b, `,"create_revision":`...)
	b = strconv.AppendUint(b, kv.CreateRevision, 10)
	b = append(b, `,"mod_revision":`...)
	b = strconv.AppendUint(b, kv.ModRevision, 10)
	b = append(b, `,"version":`...)
	b = strconv.AppendUint(b, kv.Version, 10)
	b = append(b, `,"lease":"`...)
	b = append(b, formatLease(kv.Lease)...)
	b = append(b, '"')
	if !asText {
		b = append(b, `,"encoding":"base64"`...)
	}
	return append(b, '}')
}

func appendAs[T string | []byte](b []byte, s T, asText bool) []byte {
	if asText {
		b, _ = appendString(b, s)
		return b
	}
	b = append(b, '"')
	return append(base64.StdEncoding.AppendEncode(b, []byte(s)), '"')
}

const (
	headerRange   = "Range"
	headerIfRange = "If-Range"
)

// wantsPart reports whether r is a range request for a raw value. Units other than bytes are
// ignored (RFC 9110, 14.2).
func wantsPart(r *http.Request) bool {
	ranges := r.Header[headerRange]
	return ranges != nil && r.Method == http.MethodGet && strings.HasPrefix(ranges[0], "bytes=")
}

// sendPart sends the requested ranges of a value, or the whole value if If-Range does not match.
func (w *response) sendPart(r *http.Request, mediaType []string, value []byte) error {
	w.Header()[contentType] = mediaType
	w.setCommon(w.Header())
	part := &partWriter{ResponseWriter: w}
	// Conditions were already evaluated, by code that understands more ETags than net/http does.
	req := &http.Request{Method: r.Method, Header: http.Header{headerRange: r.Header[headerRange], headerIfRange: r.Header[headerIfRange]}}
	http.ServeContent(part, req, "", time.Time{}, bytes.NewReader(value))
	if part.none {
		return &failure{
			status: http.StatusRequestedRangeNotSatisfiable, code: api.CodeRangeNotSatisfiable,
			detail: fmt.Sprintf("the value has %d bytes, and none of them are in the Range %s: request another range, such as bytes=0-99, or leave the header out", len(value), quote(r.Header[headerRange][0])),
		}
	}
	return nil
}

// partWriter suppresses the plain-text response that net/http sends for an unsatisfiable range.
type partWriter struct {
	http.ResponseWriter
	none bool
}

func (w *partWriter) WriteHeader(status int) {
	if w.none = status == http.StatusRequestedRangeNotSatisfiable; !w.none {
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w *partWriter) Write(b []byte) (int, error) {
	if w.none {
		return len(b), nil
	}
	return w.ResponseWriter.Write(b)
}

// readParams are the query parameters of every read.
var readParams = []string{"consistency", "max_stale", "min_revision"}

// levelQueries maps the queries that specify only a consistency level, to avoid parsing them.
var levelQueries = map[string]node.Consistency{
	"consistency=stale":        node.ReadStale,
	"consistency=leader":       node.ReadLeader,
	"consistency=linearizable": node.ReadLinearizable,
	"consistency=strong":       node.ReadStrong,
}

// readInfo describes how a read is served, for the response headers.
type readInfo struct {
	level  node.Consistency
	age    time.Duration // of the state; node.UnknownAge if unknown
	asJSON bool          // the JSON representation of a value, not the raw one
}

// setStateHeaders sets the headers of a read of the latest state.
func (w *response) setStateHeaders(info readInfo) {
	setReadHeaders(w.Header(), info, node.Read{Revision: w.from.node.Revision(), Term: w.from.node.Term()})
}

// parseRead is the parse step of a read that has only the common parameters.
func (h *Handler) parseRead(r *http.Request, arg string) (string, node.ReadOptions, error) {
	o, err := h.readOptions(r)
	return arg, o, err
}

// withLevel returns r with an explicit consistency level, since the leader may have another
// default.
func withLevel(r *http.Request, level node.Consistency) *http.Request {
	if strings.Contains(r.URL.RawQuery, "consistency=") {
		return r
	}
	spelled := *r.URL
	spelled.RawQuery = "consistency=" + level.String()
	if r.URL.RawQuery != "" {
		spelled.RawQuery += "&" + r.URL.RawQuery
	}
	same := *r
	same.URL = &spelled
	return &same
}

// readOptions returns what the read r must see.
func (h *Handler) readOptions(r *http.Request) (node.ReadOptions, error) {
	o, err := parseReadOptions(r.URL.RawQuery, h.opts.Consistency)
	if h.opts.Consistency == node.ReadStale && r.Header.Get(api.HeaderConsistency) == api.DefaultConsistency {
		o.Consistency = node.ReadStale
	}
	return o, err
}

// parseReadOptions parses a query that is known to be well-formed. If neither it nor defaultLevel names
// a level, the read is linearizable, unless the query says how stale it may be.
func parseReadOptions(query string, defaultLevel node.Consistency) (node.ReadOptions, error) {
	o := node.ReadOptions{Consistency: cmp.Or(defaultLevel, node.ReadLinearizable)}
	if query == "" {
		return o, nil
	}
	if level, only := levelQueries[query]; only {
		return node.ReadOptions{Consistency: level}, nil
	}
	values, _ := url.ParseQuery(query)
	for _, name := range readParams {
		for _, v := range values[name] {
			if v != values[name][0] {
				return o, badRequest(api.CodeInvalidParameter, "duplicate query parameter %s with different values: give only one", name)
			}
		}
	}
	if defaultLevel == 0 && (values.Has("max_stale") || values.Has("min_revision")) {
		o.Consistency = node.ReadStale
	}
	var err error
	if v, ok := values["consistency"]; ok {
		if o.Consistency, err = node.ParseConsistency(v[0]); err != nil {
			return o, badRequest(api.CodeUnsupportedConsistency, "consistency=%s is unknown: use stale, leader, linearizable or strong", url.QueryEscape(v[0]))
		}
	}
	if v, ok := values["max_stale"]; ok {
		if o.MaxStale, err = time.ParseDuration(v[0]); err != nil || o.MaxStale <= 0 {
			return o, badRequest(api.CodeInvalidParameter, "max_stale=%s is not a positive duration: give one with a unit, such as 2s or 500ms", url.QueryEscape(v[0]))
		}
	}
	if v, ok := values["min_revision"]; ok {
		if o.MinRevision, err = strconv.ParseUint(v[0], 10, 64); err != nil {
			return o, badRequest(api.CodeInvalidParameter, "min_revision=%s is not a revision: give a whole number, such as the Keyval-Revision of a write", url.QueryEscape(v[0]))
		}
	}
	return o, nil
}

// readFailure converts the error of a read that this node cannot serve now. A read changes nothing,
// so its outcome is never unknown.
func readFailure(err error) error {
	if err == nil {
		return nil
	}
	switch p := service.ProblemOf(err); p.Code {
	case api.CodeNotCaughtUp, api.CodeTooStale, api.CodeRevisionNotReached:
		return newFailure(err, p)
	case api.CodeOutcomeUnknown:
		return &failure{
			status: http.StatusServiceUnavailable, code: api.CodeReadTimeout, retry: true,
			detail: "the read could not be confirmed in time: " + err.Error() + adviceOnRead,
		}
	}
	return err
}

// noQuorumCodes are the problems of a read that has reached no leader with a quorum.
var noQuorumCodes = []string{api.CodeNoLeader, api.CodeNotLeader, api.CodeLeaderUnreachable, api.CodeLeaderAddressUnknown, api.CodeReadTimeout}

// suggestStale adds the stale level to the error of a read that lacks a quorum, if this node would serve it.
func (h *Handler) suggestStale(r *http.Request, err error) error {
	f := asFailure(err)
	if !slices.Contains(noQuorumCodes, f.code) || forwarded(r) {
		return err
	}
	if _, refused := h.node.ReadBarrier(r.Context(), node.ReadOptions{Consistency: node.ReadStale}); refused != nil {
		return err
	}
	return f.withDetail(f.detail + AdviceStale)
}

// getReadIndex returns the read index, which a follower must apply before it serves a linearizable
// read.
func (h *Handler) getReadIndex(w *response, r *http.Request, _ string) error {
	ctx, cancel := w.withTimeout(r, h.opts.RequestTimeout)
	defer cancel()
	find := h.node.ReadIndex
	term, err := strconv.ParseUint(r.Header.Get(api.HeaderTerm), 10, 64)
	if err == nil && forwarded(r) { // the follower's term may save a round of heartbeats
		find = func(ctx context.Context) (uint64, error) {
			return h.node.ReadIndexFor(ctx, r.Header.Get(api.HeaderForwardedBy), term)
		}
	}
	index, err := find(ctx)
	if err != nil {
		return readFailure(err)
	}
	return w.sendJSON(http.StatusOK, typeJSON, api.ReadIndex{Index: index})
}
