package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/client/api/strictjson"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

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
		p.err = badRequest(codeInvalidParameter, format, a...)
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

// decodeWrite decodes the body of POST /key, a JSON object of strings. It is stricter than
// encoding/json, which keeps the last of two duplicate keys and replaces invalid Unicode, and so
// would store different bytes than were sent. The mutations may share memory with body.
func decodeWrite(body []byte, l fsm.Limits) ([]*commandpb.Mutation, error) {
	p := parser{strictjson.NewParser(body)}
	end := p.AtEnd()
	switch c := p.Peek(); {
	case end:
		return nil, badRequest(codeMalformedJSON, `the body is empty: send a JSON object such as {"key":"value"}`)
	case c != '{' && strictjson.Kind(c) != "" && json.Valid(body):
		return nil, badRequest(codeInvalidType, `the body is %s: send a JSON object such as {"key":"value"}`, strictjson.Kind(c))
	}
	mutations, err := p.object(l)
	if err == nil && !p.AtEnd() {
		err = p.Malformed("unexpected data after the object: send one object")
	}
	if err != nil {
		return nil, jsonFailure(err)
	}
	if len(mutations) == 0 {
		return nil, badRequest(codeEmptyObject, `the object has no keys: send at least one, such as {"key":"value"}`)
	}
	return mutations, nil
}

// parser reads objects of strings.
type parser struct{ strictjson.Parser }

// object parses an object of strings at the current position.
func (p *parser) object(l fsm.Limits) (mutations []*commandpb.Mutation, err error) {
	if !p.Take('{') {
		return nil, p.Malformed("an object was expected")
	}
	if p.Space(); p.Take('}') {
		return nil, nil
	}
	var seen map[string]struct{} // allocated once there are many keys
	for {
		p.Space()
		key, err := p.String("a key in double quotes was expected")
		if err != nil {
			return nil, err
		}
		if err := checkKey(key, l); err != nil {
			return nil, err
		}
		if seen, err = checkDuplicate(seen, mutations, key); err != nil {
			return nil, err
		}
		value, err := p.value(key)
		if err != nil {
			return nil, err
		}
		if err := checkValue(key, value, l); err != nil {
			return nil, err
		}
		mutations = append(mutations, command.Put(key, value))
		p.Space()
		if p.Take('}') {
			return mutations, nil
		}
		if !p.Take(',') {
			return nil, p.Malformed("a comma or a closing brace was expected")
		}
	}
}

func checkKey(key []byte, l fsm.Limits) error {
	switch {
	case len(key) == 0:
		return badRequest(codeEmptyKey, "empty key: a key must have at least one byte")
	case len(key) > l.Key:
		return tooLarge(codeKeyTooLong, "the key %s has %d bytes: the limit is %d (the setting max_key_bytes, which PATCH /settings changes)", quote(string(key)), len(key), l.Key)
	}
	return nil
}

func checkValue(key, value []byte, l fsm.Limits) error {
	if len(value) > l.Value {
		return tooLarge(codeValueTooLarge, "the value of %s has %d bytes: the limit is %d (the setting max_value_bytes, which PATCH /settings changes)", quote(string(key)), len(value), l.Value)
	}
	return nil
}

// checkDuplicate refuses a duplicate key. While there are few keys, it searches them linearly.
func checkDuplicate(seen map[string]struct{}, before []*commandpb.Mutation, key []byte) (map[string]struct{}, error) {
	const few = 8
	again := false
	if len(before) < few {
		for _, m := range before {
			again = again || bytes.Equal(m.GetKey(), key)
		}
	} else {
		if seen == nil {
			seen = make(map[string]struct{}, 4*few)
			for _, m := range before {
				seen[string(m.GetKey())] = struct{}{}
			}
		}
		_, again = seen[string(key)]
		seen[string(key)] = struct{}{}
	}
	if again {
		return seen, badRequest(codeDuplicateKey, "duplicate key %s: send each key once", quote(string(key)))
	}
	return seen, nil
}

// value reads the colon and the string that belong to key.
func (p *parser) value(key []byte) ([]byte, error) {
	if p.Space(); !p.Take(':') {
		return nil, p.Malformed("a colon was expected")
	}
	p.Space()
	if kind := strictjson.Kind(p.Peek()); kind != "" && kind != "a string" {
		return nil, badRequest(codeInvalidType, "the value of %s is %s: values must be strings in double quotes", quote(string(key)), kind)
	}
	return p.String("a value in double quotes was expected")
}

// checkJSON refuses input that encoding/json would silently alter: invalid Unicode and duplicate
// fields.
func checkJSON(body []byte) error {
	p := strictjson.NewParser(body)
	if p.AtEnd() {
		return badRequest(codeMalformedJSON, "the body is empty: send a JSON object")
	}
	err := p.Skip()
	if err == nil && !p.AtEnd() {
		err = p.Malformed("unexpected data after the object: send one object")
	}
	return jsonFailure(err)
}

// jsonFailure converts a strictjson error to a failure. It returns other errors unchanged.
func jsonFailure(err error) error {
	var syntax *strictjson.SyntaxError
	var duplicate *strictjson.DuplicateError
	switch {
	case errors.As(err, &syntax):
		return badRequest(codeMalformedJSON, "malformed JSON at byte %d: %s", syntax.Offset, syntax.Reason)
	case errors.As(err, &duplicate):
		return badRequest(codeDuplicateField, "duplicate field %s: send it once", quote(duplicate.Name))
	case errors.Is(err, strictjson.ErrTooManyFields):
		return badRequest(codeUnknownField, "an object has more fields than this call accepts")
	}
	return err
}

// stepFailure converts the error from decoding the named part of a transaction.
func stepFailure(name string, err error) error {
	var wrongType *json.UnmarshalTypeError
	reason := strings.TrimPrefix(err.Error(), "json: ")
	switch {
	case errors.As(err, &wrongType):
		return badRequest(codeInvalidType, "%s: %s cannot be a %s: %s", name, cmp.Or(wrongType.Field, "it"), wrongType.Value, txnExample)
	case strings.HasPrefix(reason, "unknown field"):
		return badRequest(codeUnknownField, "%s has the %s, which this version does not support: leave it out", name, reason)
	}
	return badRequest(codeInvalidOperation, "%s: %s", name, reason)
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
		if control.Flush() == nil {
			_, _ = io.CopyN(io.Discard, r.Body, maxDiscardBytes) // until the body ends or the client disconnects
		}
	}
}
