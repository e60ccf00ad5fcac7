package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/jsoncheck"
	"github.com/forkbikash/keyval/core/service"
)

// pathArg is the parse step of a route that has nothing to parse.
func pathArg(_ *http.Request, arg string) (string, error) { return arg, nil }

// parameters reads query parameters. An invalid one yields a zero value, and err holds the first
// error.
type parameters struct {
	values url.Values
	err    error
}

// parseParameters parses a query that is known to be well-formed.
func parseParameters(query string) *parameters {
	p := &parameters{}
	p.values, _ = url.ParseQuery(query)
	return p
}

func (p *parameters) has(name string) bool { return p.values.Has(name) }

func (p *parameters) fail(format string, a ...any) {
	if p.err == nil {
		p.err = badRequest(api.CodeInvalidParameter, format, a...)
	}
}

func (p *parameters) text(name string) string {
	values := p.values[name]
	if len(values) == 0 {
		return ""
	}
	for _, v := range values[1:] {
		if v != values[0] {
			p.fail("duplicate query parameter %s with different values: give only one", name)
		}
	}
	return values[0]
}

// flag parses a boolean parameter. A parameter without a value is true.
func (p *parameters) flag(name string) bool {
	v := p.text(name)
	if v == "" {
		return p.has(name)
	}
	set, err := strconv.ParseBool(v)
	if err != nil {
		p.fail("%s=%s is neither true nor false", name, url.QueryEscape(v))
	}
	return set
}

// number parses an integer parameter within the given bounds. It returns 0 if the parameter is
// absent.
func (p *parameters) number(name, what string, least, limit uint64) uint64 {
	if !p.has(name) {
		return 0
	}
	v := p.text(name)
	n, err := strconv.ParseUint(v, 10, 64)
	if err != nil || n < least || n > limit {
		p.fail("%s=%s is not %s", name, url.QueryEscape(v), what)
		return 0
	}
	return n
}

// revision returns the rev parameter, or 0 for the latest revision.
func (p *parameters) revision() uint64 {
	return p.number("rev", "a revision: give a whole number, such as the Keyval-Revision of an answer, or leave it out for the newest", 1, 1<<63)
}

// limit returns the limit parameter, or 0 for the default.
func (p *parameters) limit() int {
	return int(p.number("limit", "a number of keys from 1 to "+strconv.Itoa(maxPage), 1, maxPage))
}

var rangeParams = []string{"prefix", "from", "to"}

// keys returns the range that prefix, or from and to, specify. The default is all keys.
func (p *parameters) keys() fsm.Range {
	if !p.has("prefix") {
		return fsm.Range{From: p.text("from"), To: p.text("to")}
	}
	if p.has("from") || p.has("to") {
		p.fail("prefix cannot be combined with from or to: give either a prefix or a range")
	}
	return fsm.Prefix(p.text("prefix"))
}

// checkExplicit fails unless the query names the range of a write, which has no default. An empty bound
// may be a variable that was not set, so all keys need the parameter all.
func (p *parameters) checkExplicit() {
	bounded := p.text("key")+p.text("prefix")+p.text("from")+p.text("to") != ""
	switch all := p.flag("all"); {
	case all && bounded:
		p.fail("all cannot be combined with a key, a prefix or a bound")
	case !all && (!bounded || p.has("from") != p.has("to")):
		p.fail("this call needs explicit bounds: give a prefix, both from and to (leave one empty for an open end), or all=true for all keys")
	}
}

// wantsBytes reports whether the client explicitly accepts the raw value and does not prefer JSON.
func wantsBytes(accept []string) bool {
	if accept == nil {
		return false
	}
	bare := quality(accept, typeBytes[0])
	return bare > 0 && bare >= quality(accept, typeJSON[0])
}

// accepts reports whether the Accept header explicitly allows a media type.
func accepts(accept []string, wanted string) bool { return quality(accept, wanted) > 0 }

// quality returns the client's preference for a media type, from 0 (not acceptable) to 1 (RFC 9110,
// 12.4.2). A type that the header does not name has quality 0.
func quality(accept []string, wanted string) (best float64) {
	for _, line := range accept {
		for line != "" {
			var one string
			one, line, _ = strings.Cut(line, ",")
			media, parameters, _ := strings.Cut(one, ";")
			if strings.EqualFold(strings.TrimSpace(media), wanted) {
				best = max(best, weight(parameters))
			}
		}
	}
	return best
}

// weight returns the q parameter of a media type, or 1 if it is missing or invalid.
func weight(parameters string) float64 {
	for parameters != "" {
		var one string
		one, parameters, _ = strings.Cut(parameters, ";")
		name, value, _ := strings.Cut(strings.TrimSpace(one), "=")
		if strings.EqualFold(name, "q") {
			if q, err := strconv.ParseFloat(value, 64); err == nil && q >= 0 && q <= 1 {
				return q
			}
		}
	}
	return 1
}

// maxBody returns the size limit of a body. The largest value fits even in base64.
func (h *Handler) maxBody() int {
	return max(h.opts.MaxBody, min(service.MaxBody, h.node.Limits().Value/2*3))
}

// noBody is the [bodyFunc] of a call that takes no body. It refuses one, because a client that
// sends {"dry_run":true} or a condition relies on it. It accepts the placeholders that HTTP libraries
// send in place of no body.
func noBody(w *response, r *http.Request) ([]byte, error) {
	if r.ContentLength == 0 {
		return nil, nil
	}
	const maxPlaceholder = 64
	body, err := io.ReadAll(io.LimitReader(r.Body, maxPlaceholder+1))
	if err != nil {
		return nil, unreadable(err)
	}
	switch string(bytes.Join(bytes.Fields(body), nil)) {
	case "", "{}", "null", `""`:
		if len(body) <= maxPlaceholder {
			return nil, nil
		}
	}
	hint := "leave it out, and give any parameters in the query"
	if w.route == pathHistory && !isRead(r) {
		hint = "a purge has no dry run, but GET /history lists the changes of the same keys"
	}
	return nil, badRequest(api.CodeUnsupportedBody, "%s %s takes no body: %s; nothing was changed", r.Method, w.route, hint)
}

// withoutBody returns serve for a call that takes no body.
func withoutBody(serve handlerFunc) handlerFunc {
	return func(w *response, r *http.Request, arg string) error {
		if _, err := noBody(w, r); err != nil {
			return err
		}
		return serve(w, r, arg)
	}
}

// readBody reads a whole body within the limit, whatever Content-Type it has.
func (h *Handler) readBody(w *response, r *http.Request) ([]byte, error) {
	return h.readUpTo(w, r, h.maxBody(), h.bodyTooLarge)
}

func (h *Handler) readUpTo(w *response, r *http.Request, limit int, tooLarge func() error) ([]byte, error) {
	if r.ContentLength > int64(limit) {
		return nil, tooLarge()
	}
	size := int(r.ContentLength)
	if size < 0 { // unknown length
		size = limit
	}
	if !w.isStreamResult() { // a stream has already reserved memory for its operations
		if err := h.memory.reserve(w, r, size); err != nil {
			return nil, err
		}
	}
	var body bytes.Buffer
	body.Grow(int(max(r.ContentLength, 0)) + bytes.MinRead)
	_, err := body.ReadFrom(http.MaxBytesReader(w.ResponseWriter, r.Body, int64(limit)))
	var over *http.MaxBytesError
	switch {
	case errors.As(err, &over):
		return nil, tooLarge()
	case err != nil:
		return nil, unreadable(err)
	}
	h.memory.release(w, int64(body.Len()))
	return body.Bytes(), nil
}

// unreadable converts an error from reading a body.
func unreadable(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return &failure{
			status: http.StatusRequestTimeout, code: api.CodeRequestTimeout, closing: true,
			detail: "timed out reading the body; nothing was changed",
		}
	}
	return &failure{
		status: http.StatusBadRequest, code: api.CodeUnreadableBody, closing: true,
		detail: "the body could not be read; nothing was changed: " + err.Error(),
	}
}

// readJSON reads a JSON body, and strips the UTF-8 byte order mark that some editors add.
func (h *Handler) readJSON(w *response, r *http.Request) ([]byte, error) {
	body, err := h.readBody(w, r)
	if err != nil {
		return nil, err
	}
	return h.checkText(w, r, body)
}

func (h *Handler) checkText(w *response, r *http.Request, body []byte) ([]byte, error) {
	if bytes.HasPrefix(body, []byte("\xff\xfe")) || bytes.HasPrefix(body, []byte("\xfe\xff")) {
		return nil, badRequest(api.CodeMalformedJSON, "the body is UTF-16: send it as UTF-8")
	}
	body = bytes.TrimPrefix(body, []byte("\ufeff"))
	if h.service.Audits() && isAdminRequest(w.resource, r) {
		w.body = body
	}
	return body, nil
}

func (h *Handler) bodyTooLarge() error {
	return tooLarge(api.CodeBodyTooLarge, "the body is too large: the limit is %d bytes; send less at once, or raise the setting max_value_bytes with PATCH /settings", h.maxBody())
}

// decodeObject decodes body into the struct that v points to. Its errors never quote values, which
// may be passwords.
func decodeObject(body []byte, v any, example string) error {
	var known *failure
	if err := checkJSON(body); errors.As(err, &known) {
		plain := strings.TrimSuffix(known.detail, sendObject)
		if known.code == api.CodeMalformedJSON && strings.ContainsAny(plain, "'`\"") { // the reason quotes the body
			plain, _, _ = strings.Cut(plain, ":")
		}
		return badRequest(known.code, "%s; send a JSON object such as %s", plain, example)
	}
	err := api.UnmarshalRequest(body, v)
	var wrongType *json.UnmarshalTypeError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &wrongType):
		kind, _, quoted := strings.Cut(wrongType.Value, " ")
		if quoted && kind == "number" { // the field takes other numbers
			return badRequest(api.CodeInvalidType, "%s is out of range or not a whole number: send a JSON object such as %s", wrongType.Field, example)
		}
		return badRequest(api.CodeInvalidType, "%s cannot be a JSON %s: send a JSON object such as %s", cmp.Or(wrongType.Field, "the body"), kind, example)
	case strings.Contains(err.Error(), "unknown field"):
		return badRequest(api.CodeUnknownField, "%s: this version does not support it; send a JSON object such as %s", strings.TrimPrefix(err.Error(), "json: "), example)
	}
	return badRequest(api.CodeInvalidPermission, "%v: send a JSON object such as %s", err, example) // only permissions have their own validation
}

const sendObject = ": send a JSON object"

// maxElements limits the entries in all lists of a body, except for a transaction. The longest valid lists
// are a user's roles and a role's permissions.
const maxElements = 4096

// checkJSON is [checkSyntax], and also refuses lists that would take far more memory than their text.
func checkJSON(body []byte) error {
	if err := checkSyntax(body); err != nil {
		return err
	}
	if n := jsoncheck.Measure(body).Elements; n > maxElements {
		return badRequest(api.CodeInvalidType, "the lists in the body have %d entries, which is more than this call accepts", n)
	}
	return nil
}

// checkSyntax refuses input that decoding would silently alter: invalid Unicode and duplicate
// fields.
func checkSyntax(body []byte) error {
	if jsoncheck.IsEmpty(body) {
		return badRequest(api.CodeMalformedJSON, "the body is empty"+sendObject)
	}
	return jsonFailure(jsoncheck.Check(body))
}

// jsonFailure converts a jsoncheck error to a failure. It returns other errors unchanged.
func jsonFailure(err error) error {
	var syntax *jsoncheck.SyntaxError
	var duplicate *jsoncheck.DuplicateError
	switch {
	case errors.As(err, &syntax):
		return badRequest(api.CodeMalformedJSON, "malformed JSON at byte %d: %s", syntax.Offset, syntax.Reason)
	case errors.As(err, &duplicate):
		return badRequest(api.CodeDuplicateField, "duplicate field %s: send it once", quote(duplicate.Name))
	case errors.As(err, new(*jsoncheck.NestingError)):
		return tooLarge(api.CodeTooManyOperations, "%v", err)
	case errors.Is(err, jsoncheck.ErrTooManyFields):
		return badRequest(api.CodeUnknownField, "an object has more fields than this call accepts")
	}
	return err
}

// stepFailure converts the error from decoding the named part of a transaction.
func stepFailure(name string, err error) error {
	var wrongType *json.UnmarshalTypeError
	reason := strings.TrimPrefix(err.Error(), "json: ")
	switch {
	case errors.As(err, &wrongType):
		return badRequest(api.CodeInvalidType, "%s: %s cannot be a JSON %s: %s", name, cmp.Or(wrongType.Field, "it"), wrongType.Value, txnExample)
	case strings.EqualFold(reason, `unknown field "ttl"`): // without it, the key would be permanent
		return badRequest(api.CodeUnknownField, `%s has the %s: %s"lease": "ID"`, name, reason, expiryAdvice)
	case strings.HasPrefix(reason, "unknown field"):
		return badRequest(api.CodeUnknownField, "%s has the %s, which this version does not support: leave it out", name, reason)
	}
	return badRequest(api.CodeInvalidOperation, "%s: %s", name, reason)
}

const (
	// leftToServer is how much of an unread body net/http discards itself.
	leftToServer = 256 << 10
	// maxDiscardBytes is how much of an unread body is discarded before the connection is closed.
	maxDiscardBytes = 64 << 20
)

// respondEarly prepares to respond before the body of r is read. Call finish after writing the
// response, to discard the body. Many clients read nothing until they have sent everything, and
// would otherwise see a broken connection instead of the error.
func respondEarly(w *response, r *http.Request) (finish func()) {
	if r.ProtoMajor != 1 || r.ContentLength >= 0 && r.ContentLength < leftToServer || r.Header["Expect"] != nil {
		return func() {} // a client that waits for 100 Continue sends no body
	}
	control := http.NewResponseController(w.ResponseWriter)
	if control.EnableFullDuplex() != nil {
		return func() {}
	}
	return func() {
		if control.Flush() != nil {
			return
		}
		if _, err := io.CopyN(io.Discard, r.Body, maxDiscardBytes); errors.Is(err, io.EOF) {
			return
		}
		if conn, _, err := control.Hijack(); err == nil { // net/http would read the rest as a request
			_ = conn.Close()
		}
	}
}
