package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/client/api"
)

// Value is the result of [Client.Get].
type Value struct {
	Value []byte
	// ModRevision is the revision that wrote the value: see [IfUnchanged].
	ModRevision uint64
	// Revision is the store revision that the response reflects.
	Revision uint64
}

// Written is the result of a write.
type Written struct {
	// Revision is the store revision after the write.
	Revision uint64
	// Deleted is the number of keys deleted.
	Deleted uint64
}

// Get reads a key. If the key does not exist, it returns [ErrNotFound], and a Value with only the
// Revision.
func (c *Client) Get(ctx context.Context, key string, options ...ReadOption) (Value, error) {
	path, err := keyPath(key)
	if err != nil {
		return Value{}, err
	}
	read := c.read(path, url.Values{}, options)
	read.accept, read.routine = api.TypeBytes, true
	a, err := c.do(ctx, read)
	if missing, ok := errors.AsType[*Error](err); ok && errors.Is(err, ErrNotFound) {
		return Value{Revision: missing.Revision}, err
	}
	if err != nil {
		return Value{}, err
	}
	return Value{Value: a.body, ModRevision: a.modRevision, Revision: a.revision}, nil
}

// Put stores a value under a key, if the conditions among the options hold.
func (c *Client) Put(ctx context.Context, key string, value []byte, options ...PutOption) (Written, error) {
	return writeKey(ctx, c, http.MethodPut, key, value, options)
}

// Delete deletes a key if the conditions hold. Deleting a missing key is not an error.
func (c *Client) Delete(ctx context.Context, key string, conditions ...Condition) (Written, error) {
	return writeKey(ctx, c, http.MethodDelete, key, nil, conditions)
}

func writeKey[O PutOption](ctx context.Context, c *Client, method, key string, value []byte, options []O) (Written, error) {
	path, err := keyPath(key)
	if err != nil {
		return Written{}, err
	}
	r := &call{method: method, path: path, body: value, changes: []Range{Key(key)}}
	for _, o := range options {
		o.apply(r)
	}
	return c.write(ctx, r.withMessage(ctx))
}

// DeleteRange deletes the keys in r atomically.
func (c *Client) DeleteRange(ctx context.Context, r Range) (Written, error) {
	if err := r.checkDelete(); err != nil {
		return Written{}, err
	}
	del := &call{method: http.MethodDelete, path: "/keys?" + r.writeQuery(), changes: []Range{r}}
	return c.write(ctx, del.withMessage(ctx))
}

var onlyRevision = []byte(`{"revision":`)

func (c *Client) write(ctx context.Context, r *call) (Written, error) {
	a, err := c.doInOrder(ctx, r)
	if err != nil {
		return Written{}, err
	}
	if text, is := bytes.CutPrefix(a.body, onlyRevision); is {
		if revision, err := strconv.ParseUint(string(bytes.TrimSuffix(text, []byte("}\n"))), 10, 64); err == nil {
			return Written{Revision: revision}, nil // encoding/json would take a tenth of the call's time
		}
	}
	var w api.WriteResponse
	err = unmarshal(a.body, &w)
	written := Written{Revision: w.Revision}
	if w.Deleted != nil {
		written.Deleted = *w.Deleted
	}
	return written, err
}

// change sends a write that is applied at most once, and decodes the response.
func (c *Client) change(ctx context.Context, r *call, into any) error {
	a, err := c.doInOrder(ctx, r)
	if err != nil {
		return err
	}
	return unmarshal(a.body, into)
}

// doOnce makes r safe to retry, with a session number or else an idempotency key, and sends
// it.
func (c *Client) doOnce(ctx context.Context, r *call) (response, error) {
	if r.state == nil {
		r.state = c.state.Load()
	}
	if s := r.state.session.Load(); s != nil {
		if number, place := s.begin(); number > 0 {
			defer s.end(number)
			r.session = place
			a, err := c.do(ctx, r)
			if !lacksSession(err) && (r.bound || !errors.Is(err, ErrReplaced)) {
				return a, err
			}
			r.state.session.CompareAndSwap(s, nil)
			if errors.Is(err, ErrUnknownOutcome) {
				return a, err
			}
			r.session = "" // it was not applied, and is not in this session
		}
	}
	r.key = rand.Text()
	for range maxRestarts {
		a, err := c.do(ctx, r)
		if !isForgotten(err) || errors.Is(err, ErrUnknownOutcome) {
			return a, err
		}
		// There was no earlier attempt. The count in this response lets the next one succeed.
	}
	r.key, r.after = "", "" // the cluster remembers almost nothing, so try only once
	return c.do(ctx, r)
}

// maxRestarts is how often a write starts over because the cluster has answered too many other
// writes since this client last wrote.
const maxRestarts = 3

// List reads the keys in r in order, page by page. All pages reflect the same revision, from
// which [Client.Watch] can continue without a gap. There is at least one page, which may be
// empty. An error ends the sequence.
func (c *Client) List(ctx context.Context, r Range, options ...ReadOption) iter.Seq2[api.Keys, error] {
	return pages(ctx, c, "/keys", r, options, func(page api.Keys) string { return page.Cursor })
}

// pages reads a listing, and follows the cursor of each page.
func pages[P any](ctx context.Context, c *Client, path string, r Range, options []ReadOption, cursor func(P) string) iter.Seq2[P, error] {
	return func(yield func(P, error) bool) {
		if err := r.check(); err != nil {
			yield(*new(P), err)
			return
		}
		read := c.read(path, r.query(), options)
		read.routine = r.kind == oneKey && path == "/keys"
		for {
			var page P
			err := c.doJSON(ctx, read, &page)
			if !yield(page, err) || err != nil || cursor(page) == "" {
				return
			}
			read.bound, read.fresh = true, false
			read.query.Set("cursor", cursor(page))
			read.buildPath()
		}
	}
}

// Count returns the number of keys in r and the revision at which they were counted.
func (c *Client) Count(ctx context.Context, r Range, options ...ReadOption) (count, revision uint64, err error) {
	if err := r.check(); err != nil {
		return 0, 0, err
	}
	var counted api.Keys
	if err := c.doJSON(ctx, c.countCall(r, options...), &counted); err != nil {
		return 0, 0, err
	}
	if counted.Count == nil {
		return 0, 0, errUnreadable
	}
	return *counted.Count, counted.Revision, nil
}

func (c *Client) countCall(r Range, options ...ReadOption) *call {
	q := r.query()
	q.Set("count_only", "true")
	read := c.read("/keys", q, options)
	read.routine = true
	return read
}

// linearizableQuery lets a read see the client's own changes to data that has no revision.
const linearizableQuery = "?" + paramConsistency + "=linearizable"

func (c *Client) getJSON(ctx context.Context, path string, into any) error {
	return c.doJSON(ctx, &call{method: http.MethodGet, path: path}, into)
}

func (c *Client) doJSON(ctx context.Context, r *call, into any) error {
	a, err := c.do(ctx, r)
	if err != nil {
		return err
	}
	return unmarshal(a.body, into)
}

func keyPath(key string) (string, error) {
	if key == "" {
		return "", errEmptyKey
	}
	// Some proxies refuse %2F. Others merge slashes or resolve dots, so it is needed next to those.
	segments := strings.Split(key, "/")
	isSpecial := func(i int) bool {
		return segments[i] == "." || segments[i] == ".." || segments[i] == "" && i < len(segments)-1
	}
	var path strings.Builder
	path.WriteString("/key")
	for i, segment := range segments {
		if i > 0 && (isSpecial(i-1) || isSpecial(i)) {
			path.WriteString("%2F")
		} else {
			path.WriteByte('/')
		}
		path.WriteString(url.PathEscape(segment))
	}
	return path.String(), nil
}

// Range selects keys. Keys are ordered bytewise.
type Range struct {
	kind     rangeKind
	from, to string // from also holds the prefix or the single key
}

type rangeKind int

const (
	noKeys rangeKind = iota
	oneKey
	withPrefix
	between
)

// Key selects a single key.
func Key(key string) Range { return Range{kind: oneKey, from: key} }

// Prefix selects all keys that begin with prefix. An empty prefix selects all keys, but
// deletions reject it.
func Prefix(prefix string) Range { return Range{kind: withPrefix, from: prefix} }

// Between selects the keys in [from, to). An empty from means the first key, and an empty to
// means no upper bound.
func Between(from, to string) Range { return Range{kind: between, from: from, to: to} }

var (
	errNoKeys   = errors.New("keyval: the range selects no keys: create it with Key, Prefix or Between")
	errEmptyKey = errors.New("keyval: the key is empty: a key has at least one byte")
	errNoPrefix = errors.New("keyval: an empty prefix would delete all keys: to do that, use Between with two empty keys")
)

// bounds returns r as [from, to). It does not handle prefixes.
func (r Range) bounds() (from, to string) {
	if r.kind == oneKey {
		return r.from, r.from + "\x00"
	}
	return r.from, r.to
}

// Overlaps reports whether a key can be in both ranges.
func (r Range) Overlaps(other Range) bool {
	from, to := r.ends()
	otherFrom, otherTo := other.ends()
	return (to == "" || otherFrom < to) && (otherTo == "" || from < otherTo)
}

// ends is like bounds, but also handles prefixes.
func (r Range) ends() (from, to string) {
	if r.kind != withPrefix {
		return r.bounds()
	}
	return r.from, api.PrefixEnd(r.from)
}

func (r Range) check() error {
	switch {
	case r.kind == noKeys:
		return errNoKeys
	case r.kind == oneKey && r.from == "":
		return errEmptyKey
	}
	return nil
}

func (r Range) checkDelete() error {
	if r.kind == withPrefix && r.from == "" {
		return errNoPrefix
	}
	return r.check()
}

// query returns the range as URL parameters.
func (r Range) query() url.Values {
	if r.kind == withPrefix {
		return url.Values{"prefix": {r.from}}
	}
	from, to := r.bounds()
	return url.Values{"from": {from}, "to": {to}}
}

// writeQuery is like query, for a write. Nodes refuse two empty bounds, and older ones the parameter all,
// so it begins all keys with the smallest.
func (r Range) writeQuery() string {
	q := r.query()
	if r.kind != withPrefix && q.Get("from")+q.Get("to") == "" {
		q.Set("from", "\x00")
	}
	return q.Encode()
}

// operation returns the transaction operation that reads or deletes the range. The operation
// is invalid if the range may not be deleted.
func (r Range) operation(op string) api.Operation {
	if r.kind == withPrefix && r.from == "" && op == api.OpGetRange {
		r = Between("", "")
	}
	if r.kind == withPrefix || r.checkDelete() != nil {
		return api.Operation{Op: op, Prefix: r.from}
	}
	from, to := r.bounds()
	if from == "" {
		from = "\x00" // the smallest possible key
	}
	return api.Operation{Op: op, Key: from, To: to}
}
