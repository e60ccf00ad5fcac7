package httpapi

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/jsoncheck"
)

// postKeys writes all keys of the body, or none, at one revision.
func (h *Handler) postKeys(w *response, r *http.Request, _ string, body []byte) (proposal, error) {
	if err := h.memory.reserveEntries(w, r, body, jsoncheck.Measure(body).Fields); err != nil {
		return proposal{}, err
	}
	mutations, err := decodeWrite(body, h.node.Limits())
	if err != nil {
		return proposal{}, err
	}
	return proposal{command: command.Write(mutations...), reply: sendWritten}, nil
}

// keyWrite is the parsed path and query of a write to one key.
type keyWrite struct {
	key      []byte
	lease    uint64
	previous bool // return the previous value
}

func (h *Handler) parsePutKey(r *http.Request, key string) (k keyWrite, err error) {
	k.key = []byte(key)
	if err := checkKey(k.key, h.node.Limits()); err != nil {
		return k, err
	}
	p := parseParameters(r.URL.RawQuery)
	k.previous = p.flag("prev")
	p.raw() // a program may write to the URL that it reads
	if p.has("lease") {
		k.lease, err = parseLease(p.text("lease"))
	}
	return k, cmp.Or(p.err, err)
}

// putKey stores the body as the value, regardless of its Content-Type.
func (h *Handler) putKey(_ *response, r *http.Request, k keyWrite, value []byte) (proposal, error) {
	if err := checkValue(k.key, value, h.node.Limits()); err != nil {
		return proposal{}, err
	}
	m := command.PutLeased(k.key, value, k.lease)
	m.Previous = k.previous
	return changeKey(r, m, func(w *response, result fsm.Result) error {
		w.Header()[etag] = []string{keyTag(result.Revision)}
		return sendWritten(w, result)
	})
}

func (h *Handler) parseDeleteKey(r *http.Request, key string) (keyWrite, error) {
	p := parseParameters(r.URL.RawQuery)
	k := keyWrite{key: []byte(key), previous: p.flag("prev")}
	switch p.raw(); {
	case p.err != nil:
		return k, p.err
	case p.has("lease"):
		return k, badRequest(api.CodeUnsupportedParameter, "a delete takes no lease: leave it out")
	}
	return k, checkKey(k.key, h.node.Limits())
}

func deleteKey(_ *response, r *http.Request, k keyWrite, _ []byte) (proposal, error) {
	m := command.Delete(k.key)
	m.Previous = k.previous
	return changeKey(r, m, sendDeleted)
}

func sendWritten(w *response, result fsm.Result) error {
	return w.sendWriteResponse(result, nil)
}

func sendDeleted(w *response, result fsm.Result) error {
	return w.sendWriteResponse(result, &result.Deleted)
}

// sendWriteResponse sends an api.WriteResponse.
func (w *response) sendWriteResponse(result fsm.Result, deleted *uint64) error {
	if len(result.Steps) == 0 || len(result.Steps[0].Previous) == 0 {
		return w.sendJSON(http.StatusOK, typeJSON, api.WriteResponse{Revision: result.Revision, Deleted: deleted})
	}
	b := strconv.AppendUint([]byte(`{"revision":`), result.Revision, 10)
	if deleted != nil {
		b = strconv.AppendUint(append(b, `,"deleted":`...), *deleted, 10)
	}
	w.sendInPieces(func(spill spillFunc) []byte {
		return append(appendPrevious(b, result.Steps[0].Previous, spill), "}\n"...)
	})
	return nil
}

// sendResult responds with the result of a command: the refusal of the state machine, or reply. Proposed is
// that command, if this node has proposed it.
func (h *Handler) sendResult(w *response, proposed *commandpb.Command, result fsm.Result, reply replyFunc) error {
	if result.Revision > 0 || result.Err == nil { // otherwise it was refused before it was proposed
		w.from.setWriteHeaders(w.Header(), result.Revision)
	}
	if result.Answered > 0 {
		w.Header()[api.HeaderAnswered] = []string{strconv.FormatUint(result.Answered, 10)}
	}
	if result.Err != nil {
		return refusedCommand(result.Err)
	}
	if result.Repeated {
		w.Header()[api.HeaderRepeated] = []string{"true"}
	}
	if h.memory.admitAnswer(w, proposed, &result) != nil {
		w.sendWithheld()
		return nil
	}
	return reply(w, result)
}

func (s *sender) setWriteHeaders(header http.Header, revision uint64) {
	header[headerRevision] = []string{strconv.FormatUint(revision, 10)}
	header[headerTerm] = []string{strconv.FormatUint(s.node.Term(), 10)}
}

// A bodyDecoder reads tokens from a body without copying it.
type bodyDecoder struct {
	jsontext.Decoder
	body bytes.Buffer
}

var bodyDecoders = sync.Pool{New: func() any { return new(bodyDecoder) }}

func (d *bodyDecoder) reset(body []byte) {
	d.body = *bytes.NewBuffer(body)
	d.Reset(&d.body, jsontext.AllowDuplicateNames(true)) // checkDuplicate names the key
}

// decodeWrite decodes the body of POST /key, a JSON object of strings. It refuses duplicate keys and
// invalid Unicode, which would store different bytes than were sent. The mutations may share memory with body.
func decodeWrite(body []byte, l fsm.Limits) ([]*commandpb.Mutation, error) {
	const example = `send a JSON object such as {"key":"value"}`
	d := bodyDecoders.Get().(*bodyDecoder)
	defer bodyDecoders.Put(d)
	d.reset(body)
	defer d.reset(nil)
	switch kind := d.PeekKind(); {
	case kind == '{':
	case jsoncheck.IsEmpty(body):
		return nil, badRequest(api.CodeMalformedJSON, "the body is empty: %s", example)
	case jsontext.Value(body).IsValid(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)):
		return nil, badRequest(api.CodeInvalidType, "the body is %s: %s", jsoncheck.Describe(kind), example)
	default:
		return nil, badRequest(api.CodeMalformedJSON, "malformed JSON at byte 0: %s", example)
	}
	mutations, err := d.puts(l)
	if err == nil {
		err = jsoncheck.CheckEnd(body, &d.Decoder)
	}
	if err != nil {
		return nil, jsonFailure(jsoncheck.Explain(body, err))
	}
	if len(mutations) == 0 {
		return nil, badRequest(api.CodeEmptyObject, `the object has no keys: send at least one, such as {"key":"value"}`)
	}
	return mutations, nil
}

// puts reads an object of strings.
func (d *bodyDecoder) puts(l fsm.Limits) (mutations []*commandpb.Mutation, err error) {
	if _, err := d.ReadToken(); err != nil {
		return nil, err
	}
	var seen map[string]struct{} // allocated once there are many keys
	for d.PeekKind() != '}' {
		key, err := d.text()
		if err != nil {
			return nil, err
		}
		if err := checkKey(key, l); err != nil {
			return nil, err
		}
		if seen, err = checkDuplicate(seen, mutations, key); err != nil {
			return nil, err
		}
		if kind := d.PeekKind(); kind != '"' && jsoncheck.Describe(kind) != "" {
			return nil, badRequest(api.CodeInvalidType, "the value of %s is %s: values must be strings in double quotes", quote(string(key)), jsoncheck.Describe(kind))
		}
		value, err := d.text()
		if err != nil {
			return nil, err
		}
		if err := checkValue(key, value, l); err != nil {
			return nil, err
		}
		mutations = append(mutations, command.Put(key, value))
	}
	_, err = d.ReadToken()
	return mutations, err
}

// text reads a name, or a value that is a string unless it is malformed.
func (d *bodyDecoder) text() ([]byte, error) {
	quoted, err := d.ReadValue()
	if err != nil {
		return nil, err
	}
	if bytes.IndexByte(quoted, '\\') >= 0 {
		return jsontext.AppendUnquote(nil, quoted)
	}
	return slices.Clip(quoted[1 : len(quoted)-1]), nil
}

func checkKey(key []byte, l fsm.Limits) error {
	switch {
	case len(key) == 0:
		return badRequest(api.CodeEmptyKey, "empty key: a key must have at least one byte")
	case len(key) > l.Key:
		return tooLarge(api.CodeKeyTooLong, "the key %s has %d bytes: the limit is %d (the setting max_key_bytes, which PATCH /settings changes)", quote(string(key)), len(key), l.Key)
	}
	return nil
}

func checkValue(key, value []byte, l fsm.Limits) error {
	if len(value) > l.Value {
		return tooLarge(api.CodeValueTooLarge, "the value of %s has %d bytes: the limit is %d (the setting max_value_bytes, which PATCH /settings changes)", quote(string(key)), len(value), l.Value)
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
		return seen, badRequest(api.CodeDuplicateKey, "duplicate key %s: send each key once", quote(string(key)))
	}
	return seen, nil
}

const (
	ifMatch     = "If-Match"
	ifNoneMatch = "If-None-Match"
)

// conditions converts If-Match and If-None-Match to comparisons on key. It also returns r with its
// ETags normalized, so that leaders of earlier releases understand them.
func conditions(r *http.Request, key []byte) (compare []*commandpb.Compare, normalized *http.Request, err error) {
	normalized = r
	for _, c := range []struct {
		header  string
		same    commandpb.Compare_Relation
		present bool
	}{
		{ifMatch, command.Equal, true},
		{ifNoneMatch, command.NotEqual, false},
	} {
		given := r.Header[c.header]
		if given == nil {
			continue
		}
		tag := strings.TrimSpace(strings.Join(given, ","))
		if tag == "*" {
			compare = append(compare, command.CompareExists(key, command.Equal, c.present))
			continue
		}
		revision, ok := api.ParseETag(tag)
		if !ok {
			return nil, nil, badRequest(api.CodeInvalidCondition,
				`the header %s is neither * nor one ETag: give the key's mod revision in double quotes, as in %[1]s: "12"`, c.header)
		}
		compare = append(compare, command.CompareModRevision(key, c.same, revision))
		if strings.Trim(tag, `"0123456789`) != "" { // a proxy has changed it
			normalized = normalized.Clone(normalized.Context())
			normalized.Header[c.header] = []string{keyTag(revision)}
		}
	}
	return compare, normalized, nil
}

// keyTag returns the ETag of a key and of its raw value.
func keyTag(revision uint64) string { return strconv.Quote(strconv.FormatUint(revision, 10)) }

// jsonMark starts the ETag of a value's JSON representation, because two representations must not
// share a strong ETag (RFC 9110, 8.8.3.3). It is a leading zero, so clients that parse the ETag as
// a number, as earlier releases do, still get the revision.
const jsonMark = '0'

// changeKey returns the proposal that applies m to its key if the request's conditions hold.
func changeKey(r *http.Request, m *commandpb.Mutation, reply replyFunc) (proposal, error) {
	key := m.GetKey()
	compare, r, err := conditions(r, key)
	if err != nil {
		return proposal{}, err
	}
	if compare == nil {
		return proposal{command: mutationCommand(m), reply: reply}, nil
	}
	c := command.Txn(compare, []*commandpb.Operation{command.Do(m)}, []*commandpb.Operation{command.Get(key)})
	return proposal{command: c, request: r, reply: func(w *response, result fsm.Result) error {
		if result.Succeeded {
			return reply(w, result)
		}
		now := "does not exist"
		if len(result.Steps) == 1 && result.Steps[0].Found {
			tag := keyTag(result.Steps[0].KeyValue.ModRevision)
			w.Header()[etag] = []string{tag}
			now = "has the ETag " + tag
		}
		return &failure{
			status: http.StatusPreconditionFailed, code: api.CodePreconditionFailed,
			detail: fmt.Sprintf("precondition failed: the key %s %s; nothing was changed", quote(string(key)), now),
		}
	}}, nil
}

// mutationCommand returns the command for one mutation. Only a transaction can return the previous value.
func mutationCommand(m *commandpb.Mutation) *commandpb.Command {
	if m.GetPrevious() {
		return command.Txn(nil, []*commandpb.Operation{command.Do(m)}, nil)
	}
	return command.Write(m)
}

// unchanged reports whether the client already has this revision of a key in the requested
// representation. An ETag without jsonMark matches both: writes return it, and earlier releases
// used it for JSON too.
func unchanged(r *http.Request, revision uint64, asJSON bool) bool {
	for _, line := range r.Header[ifNoneMatch] {
		for one := range strings.SplitSeq(line, ",") {
			if one = strings.TrimSpace(one); one == "*" {
				return true
			}
			marked := strings.HasPrefix(strings.TrimPrefix(one, "W/"), `"`+string(jsonMark))
			if had, ok := api.ParseETag(one); ok && had == revision && (asJSON || !marked) {
				return true
			}
		}
	}
	return false
}

const maxIdempotencyKey = 255 // bytes

// setIdempotency copies the request's Idempotency-Key or session position, if any, to c. With a
// key, it adds a fingerprint of the method, path, query, conditions, message and body.
func setIdempotency(r *http.Request, body []byte, c *commandpb.Command) error {
	given := r.Header[api.HeaderIdempotencyKey]
	if session := r.Header[api.HeaderSession]; session != nil {
		id, request, acknowledged, ok := api.ParseSession(strings.Join(session, ","))
		if given != nil || !ok {
			return badRequest(api.CodeInvalidSession, "%s must be given once, without %s, as SESSION/REQUEST/ACKNOWLEDGED, such as 7/12/10: requests are numbered from 1, and the last number acknowledges all responses up to it",
				api.HeaderSession, api.HeaderIdempotencyKey)
		}
		command.InSession(c, id, request, acknowledged)
		return nil
	}
	if given == nil {
		return nil
	}
	if len(given) != 1 || given[0] == "" || len(given[0]) > maxIdempotencyKey {
		return badRequest(api.CodeInvalidIdempotencyKey, "%s must be given once, with 1 to %d bytes: choose a new one for each write, such as a random UUID",
			api.HeaderIdempotencyKey, maxIdempotencyKey)
	}
	fingerprint := xxhash.New()
	note := func(part string) {
		var size [8]byte
		binary.LittleEndian.PutUint64(size[:], uint64(len(part)))
		_, _ = fingerprint.Write(size[:]) // writing to a hash never fails
		_, _ = fingerprint.WriteString(part)
	}
	for _, part := range []string{r.Method, r.URL.Path, r.URL.RawQuery, r.Header.Get(ifMatch), r.Header.Get(ifNoneMatch)} {
		note(part)
	}
	if message := r.Header.Get(api.HeaderMessage); message != "" { // otherwise earlier releases get the same
		note(message)
	}
	_, _ = fingerprint.Write(body)
	command.WithKey(c, []byte(given[0]), fingerprint.Sum64())
	return sentAfter(r, c)
}

// sentAfter copies the header that says when the request was first sent to c.
func sentAfter(r *http.Request, c *commandpb.Command) error {
	given := r.Header[api.HeaderAnswered]
	if given == nil {
		return nil
	}
	answered, err := strconv.ParseUint(given[0], 10, 63)
	if err != nil || len(given) != 1 {
		return badRequest(api.CodeInvalidIdempotencyKey, "%s must be given once: use its value from the last response before the write was first sent, or 0", api.HeaderAnswered)
	}
	command.SentAfter(c, answered)
	return nil
}
