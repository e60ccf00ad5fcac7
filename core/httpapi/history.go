//nolint:forbidigo // the times of the history are wall-clock times
package httpapi

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi/internal/buffer"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

var (
	keyOrRangeParams = append([]string{"key"}, rangeParams...)
	atParams         = []string{"at", "at_revision"}
	historyParams    = slices.Concat(readParams, keyOrRangeParams,
		[]string{"since", "since_revision", "until", "until_revision", "limit", "cursor", "keys_only"})
)

func errRestoredMeanwhile(oldest uint64) error {
	return &failure{
		status: http.StatusGone, code: api.CodeCompacted, oldest: oldest,
		detail: "the cluster was restored or recovered during this listing: restart the listing",
	}
}

// moment is a time or a revision in a request.
type moment struct {
	given    bool
	time     time.Time // zero for a revision
	revision uint64
	further  uint64 // in a cursor, the number of later revisions that the time may mean
}

// moment parses the parameter name, which is a time, or its twin, which is a revision.
func (p *parameters) moment(name string) (m moment) {
	twin := name + "_revision"
	switch {
	case p.has(name) && p.has(twin):
		p.fail("%s cannot be combined with %s: give either a time or a revision", name, twin)
	case p.has(twin):
		return moment{given: true, revision: p.number(twin, "a revision: give a whole number", 0, math.MaxInt64)}
	case p.has(name):
		return moment{given: true, time: p.time(name, timeFormats+", or use "+twin)}
	}
	return m
}

// instant parses the parameter name, which is a time and has no twin.
func (p *parameters) instant(name string, absent time.Time) time.Time {
	if !p.has(name) {
		return absent
	}
	return p.time(name, timeFormats)
}

// time parses the parameter name. The error suggests formats.
func (p *parameters) time(name, formats string) time.Time {
	t, ok := parseTime(p.text(name))
	if !ok {
		p.fail("%s=%s is not a time: give %s", name, quote(p.text(name)), formats)
	}
	return t
}

const timeFormats = "one since 1970 in RFC 3339, such as 2026-12-23T03:10:00Z, or in Unix seconds"

// parseTime parses RFC 3339 or Unix seconds. In a query, an unescaped + arrives as a space.
func parseTime(text string) (t time.Time, ok bool) {
	const maxSeconds = 253402300799 // the end of the year 9999, the last that a response can hold
	if strings.Trim(text, "0123456789.") != "" {
		t, err := time.Parse(time.RFC3339, strings.ToUpper(strings.Replace(text, " ", "+", 1)))
		return t, err == nil && t.Unix() >= 0 && t.Unix() <= maxSeconds
	}
	seconds, err := strconv.ParseFloat(text, 64)
	if err != nil || seconds > maxSeconds {
		return t, false
	}
	return time.UnixMilli(int64(math.Round(seconds * 1000))), true
}

// spanAt returns the revisions that a read at m may see. A moment in the future means now.
func (h *Handler) spanAt(m moment) (fsm.Span, error) {
	if !m.time.IsZero() {
		return h.spanAtTime(m.time)
	}
	newest := h.node.Revision()
	return fsm.Span{First: min(m.revision, newest), Last: min(m.revision+m.further, newest)}, nil
}

// maxHistoryLead is how far the history can be ahead of a node's clock before the node distrusts it.
const maxHistoryLead = time.Minute

// spanAtTime resolves a time. Changes that a leader has dated in the future were made at some time
// since the change before them, so it refuses those times.
func (h *Handler) spanAtTime(t time.Time) (fsm.Span, error) {
	span, err := h.node.State().SpanAt(t)
	now, latest := h.opts.Now(), h.node.State().Time()
	if err != nil || latest.Sub(now) <= maxHistoryLead {
		return span, err
	}
	if present, err := h.node.State().SpanAt(now); err == nil && (span.Last < present.First || present.First == h.node.Revision()) {
		return span, nil
	}
	return span, &failure{
		status: http.StatusServiceUnavailable, code: api.CodeClockAhead, retry: true,
		detail: fmt.Sprintf("cannot resolve the time: the history is at %s, but this node's clock shows %s; give a revision, or correct the clock that keyval doctor reports",
			latest.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339)),
	}
}

// keyOrRange returns the range that key, prefix, or from and to specify. The default is all keys.
func (p *parameters) keyOrRange() fsm.Range {
	switch {
	case !p.has("key"):
		return p.keys()
	case slices.ContainsFunc(rangeParams, p.has):
		p.fail("key cannot be combined with prefix, from or to: give either a key or a range")
	case p.text("key") == "":
		p.fail("key is empty: a key must have at least one byte")
	}
	return fsm.Single(p.text("key"))
}

// pastKind identifies the call that a [pastQuery] belongs to. It is the first byte of a cursor.
type pastKind byte

const (
	pastKeys pastKind = cursorVersion + 1 + iota
	pastChanges
	pastDiff

	// readAtTag and a revision precede a cursor of changes, once all members record restores.
	readAtTag
)

// pastQuery is a parsed request for a page of changes, differences or earlier keys.
type pastQuery struct {
	kind pastKind
	fsm.Range
	since, until moment
	limit        int
	keysOnly     bool

	// Where the page starts, if it is not the first.
	n   int
	key string
	// readAt is the newest revision when the previous page of changes was read, or 0.
	readAt uint64
}

// parsePast returns the parse step of GET /history or GET /diff.
func (h *Handler) parsePast(kind pastKind) func(*http.Request, string) (pastQuery, node.ReadOptions, error) {
	return func(r *http.Request, _ string) (q pastQuery, o node.ReadOptions, err error) {
		p := parseParameters(r.URL.RawQuery)
		q = pastQuery{kind: kind, Range: p.keyOrRange(), since: p.moment("since"), until: p.moment("until")}
		if q.parsePage(p); kind == pastDiff && !q.since.given {
			p.fail("a diff needs a time to compare with: give since or since_revision")
		}
		o, err = h.readOptions(r)
		return q, o, cmp.Or(p.err, err)
	}
}

// parsePage parses the size and the position of the page. The moments of a cursor replace those in
// the query, so that all pages cover the same revisions.
func (q *pastQuery) parsePage(p *parameters) {
	q.limit, q.keysOnly = p.limit(), p.flag("keys_only")
	if !p.has("cursor") || p.err != nil {
		return
	}
	named := q.Range
	switch {
	case !q.setCursor(p.text("cursor")):
		p.err = badRequest(api.CodeInvalidCursor, "invalid cursor %s: restart the listing without it", quote(p.text("cursor")))
	case q.Range != named && slices.ContainsFunc(keyOrRangeParams, p.has):
		p.err = badRequest(api.CodeInvalidCursor, "the cursor belongs to another listing: give the same range with it, or none")
	}
}

// appendCursor appends the JSON field that requests the page at a position. n belongs to the position
// among changes; for keys, it counts the further revisions of since.
func (q *pastQuery) appendCursor(b []byte, since, until, n uint64, key string) []byte {
	var c []byte
	if q.readAt != 0 {
		c = binary.AppendUvarint(append(c, byte(readAtTag)), q.readAt)
	}
	c = append(c, byte(q.kind))
	for _, number := range []uint64{since, until, n, uint64(len(key)), uint64(len(q.From))} {
		c = binary.AppendUvarint(c, number)
	}
	c = append(append(append(c, key...), q.From...), q.To...)
	return append(base64.RawURLEncoding.AppendEncode(append(b, `,"cursor":"`...), c), '"')
}

// setCursor reverses appendCursor, and reports whether the cursor is valid.
func (q *pastQuery) setCursor(text string) bool {
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if rest, tagged := bytes.CutPrefix(b, []byte{byte(readAtTag)}); tagged && q.kind == pastChanges {
		var size int
		if q.readAt, size = binary.Uvarint(rest); size <= 0 {
			return false
		}
		b = rest[size:]
	}
	if err != nil || len(b) == 0 || pastKind(b[0]) != q.kind {
		return false
	}
	b = b[1:]
	var numbers [5]uint64
	for i := range numbers {
		var size int
		if numbers[i], size = binary.Uvarint(b); size <= 0 || numbers[i] > math.MaxInt64 {
			return false
		}
		b = b[size:]
	}
	key, from := numbers[3], numbers[3]+numbers[4]
	if from > uint64(len(b)) || q.kind == pastChanges && numbers[2] > math.MaxInt32 {
		return false
	}
	q.since, q.until = moment{given: true, revision: numbers[0]}, moment{given: true, revision: numbers[1]}
	q.key, q.Range = string(b[:key]), fsm.Range{From: string(b[key:from]), To: string(b[from:])}
	if q.kind == pastChanges {
		q.n = int(numbers[2])
	} else {
		q.since.further = numbers[2]
	}
	return q.key == "" || q.Contains(q.key)
}

// admitPast checks that the sender may read the history of a range, and that there is one. If q names
// a revision that this node lacks, the node catches up first, so that the rules are as recent as the data.
func (h *Handler) admitPast(w *response, r *http.Request, q pastQuery) error {
	if max(q.since.revision, q.until.revision, q.readAt) > h.node.Revision() {
		if err := h.catchUp(w, r); err != nil {
			return err
		}
		if err := w.caller.Recheck(); err != nil {
			return err
		}
	}
	return w.caller.Allow(r.Context(), service.ToRead(q.Range))
}

// checkHidden refuses a revision that a compaction hides from the sender.
func (h *Handler) checkHidden(w *response, revision uint64) error {
	return w.caller.Check(func(u *access.User) error { return fsm.CheckHidden(u, revision, h.node.State().HiddenBefore()) })
}

// checkRecent is checkHidden for a read of the recent history, whose clients expect to hear of a compaction.
// Revision 0 is the newest.
func (h *Handler) checkRecent(w *response, revision uint64) error {
	if revision == 0 || h.checkHidden(w, revision) == nil {
		return nil
	}
	return &fsm.CompactedError{Oldest: max(h.node.State().Oldest(), h.node.State().HiddenBefore())}
}

// getHistory returns a page of changes.
func (h *Handler) getHistory(w *response, r *http.Request, q pastQuery, info readInfo) error {
	if err := h.admitPast(w, r, q); err != nil {
		return err
	}
	query, err := h.changeQuery(q)
	if err != nil {
		return err
	}
	query.HideCompacted = w.caller.Check(access.NeedsRoot.Check) != nil
	page, size := h.changesThatFit(query, q.keysOnly)
	if q.readAt != 0 && q.readAt < page.Restored {
		return errRestoredMeanwhile(page.Complete.Revision)
	}
	q.readAt = page.Revision
	if err := h.memory.reserve(w, r, size); err != nil {
		return err
	}
	body := buffer.Get()
	defer buffer.Put(body)
	b := strconv.AppendUint(append(slices.Grow(*body, size), `{"revision":`...), page.Revision, 10)
	b = appendList(append(b, `,"changes":`...), page.Changes, func(b []byte, c *fsm.Change) []byte { return appendChange(b, c, q.keysOnly) })
	if next := page.Next; next.Revision != 0 {
		b = q.appendCursor(b, query.After, next.Revision, uint64(next.N), next.Key)
	}
	if len(page.Restores) > 0 {
		b = appendList(append(b, `,"restores":`...), page.Restores, appendRestore)
	}
	b = appendMoment(append(b, `,"begin":`...), page.Begin)
	*body = append(appendMoment(append(b, `,"complete":`...), page.Complete), "}\n"...)
	setReadHeaders(w.Header(), info, node.Read{Revision: page.Revision, Term: h.node.Term()})
	w.send(http.StatusOK, typeJSON, *body)
	return nil
}

// changeQuery resolves the moments of q, so that the page includes the changes that may lie between
// them. A time before the history begins is no error.
func (h *Handler) changeQuery(q pastQuery) (query fsm.ChangeQuery, err error) {
	query = fsm.ChangeQuery{Range: q.Range, Limit: q.limit, Start: fsm.ChangeCursor{Revision: h.node.Revision(), N: q.n, Key: q.key}}
	var early *fsm.BeforeHistoryError
	since, err := h.spanAt(q.since)
	if query.After = since.First; errors.As(err, &early) {
		query.After, err = early.Revision, nil // earlier changes have no time to compare
	}
	if err != nil || !q.until.given {
		return query, err
	}
	until, err := h.spanAt(q.until)
	if query.Start.Revision = until.Last; errors.As(err, &early) {
		return query, nil
	}
	return query, err
}

// changesThatFit reads a page of at most about maxPageBytes, and estimates its size. Only the state
// can make a cursor, so a page that is too large is read again with a lower limit.
func (h *Handler) changesThatFit(q fsm.ChangeQuery, keysOnly bool) (fsm.ChangePage, int) {
	for {
		page := h.node.State().Changes(q)
		n, size := fitting(page.Changes, func(c *fsm.Change) int {
			return len(c.Key) + len(c.Author) + len(c.Message) + versionSize(c.Before, keysOnly) + versionSize(c.After, keysOnly)
		})
		if n == len(page.Changes) || q.Limit != 0 && n >= q.Limit {
			return page, size
		}
		q.Limit = n
	}
}

// itemOverhead estimates the numbers and field names in the JSON of an object.
const itemOverhead = 100

// fitting returns how many items make up a page, at least one if there is any, and their size.
func fitting[T any](items []T, sizeOf func(*T) int) (n, size int) {
	for ; n < len(items) && size <= maxPageBytes; n++ {
		size += itemOverhead + sizeOf(&items[n])
	}
	return n, size
}

// versionSize estimates the length of a version's JSON.
func versionSize(kv *fsm.KeyValue, keysOnly bool) int {
	switch {
	case kv == nil:
		return 0
	case keysOnly:
		return itemOverhead + len(kv.Key)
	}
	return itemOverhead + len(kv.Key) + kv.Value.Len()/2*3
}

// getDiff returns a page of the keys that differ between two moments.
func (h *Handler) getDiff(w *response, r *http.Request, q pastQuery, info readInfo) error {
	then, page, err := h.compare(w, r, q)
	if err != nil {
		return err
	}
	body := buffer.Get()
	defer buffer.Put(body)
	b := fmt.Appendf(*body, `{"from":%d,"revision":%d,"items":`, then.First, page.Now)
	b = appendList(b, page.Items, func(b []byte, d *fsm.Difference) []byte { return appendDifference(b, d, q.keysOnly) })
	*body = q.appendEnd(b, then, page)
	setReadHeaders(w.Header(), info, node.Read{Revision: page.Now, Term: h.node.Term()})
	w.send(http.StatusOK, typeJSON, *body)
	return nil
}

// getKeysAt returns a page of the keys that existed at an earlier time.
func (h *Handler) getKeysAt(w *response, r *http.Request, q pastQuery, info readInfo) error {
	then, page, err := h.compare(w, r, q)
	if err != nil {
		return err
	}
	var known, unknown []fsm.Difference
	for _, d := range page.Items {
		if d.Unknown {
			unknown = append(unknown, d)
		} else {
			known = append(known, d)
		}
	}
	body := buffer.Get()
	defer buffer.Put(body)
	b := fmt.Appendf(*body, `{"revision":%d,"items":`, then.First)
	b = appendList(b, known, func(b []byte, d *fsm.Difference) []byte { return appendKeyValue(b, *d.Then, !q.keysOnly) })
	if unknown != nil {
		b = appendList(append(b, `,"unknown":`...), unknown, func(b []byte, d *fsm.Difference) []byte { return appendDifference(b, d, true) })
	}
	*body = q.appendEnd(b, then, page)
	setReadHeaders(w.Header(), info, node.Read{Revision: then.First, Term: h.node.Term()})
	w.send(http.StatusOK, typeJSON, *body)
	return nil
}

// readAt reads a key as it was at an earlier time.
func (h *Handler) readAt(w *response, r *http.Request, key string, at moment) (node.Read, error) {
	then, page, err := h.compare(w, r, pastQuery{kind: pastKeys, Range: fsm.Single(key), since: at, keysOnly: true})
	read := node.Read{Revision: then.First, Term: h.node.Term()}
	switch {
	case err != nil, len(page.Items) == 0 && !page.Incomplete:
		return read, err
	case len(page.Items) == 0, page.Items[0].Unknown:
		return read, &failure{
			status: http.StatusGone, code: api.CodeHistoryIncomplete,
			detail: fmt.Sprintf("the history no longer tells what the key %s was %s: its history lists the versions that are left", quote(key), describeSpan(then)),
		}
	}
	read.Found, read.Value, read.ModRevision = true, page.Items[0].Then.Value, page.Items[0].Then.ModRevision
	return read, nil
}

func describeSpan(s fsm.Span) string {
	if s.First == s.Last {
		return fmt.Sprintf("at revision %d", s.First)
	}
	return fmt.Sprintf("at that time, which is between revisions %d and %d", s.First, s.Last)
}

// compare reads a page of differences or earlier keys, and reserves the memory for its response. It
// also returns the earlier moment.
func (h *Handler) compare(w *response, r *http.Request, q pastQuery) (then fsm.Span, page fsm.DiffPage, err error) {
	if err := h.admitPast(w, r, q); err != nil {
		return then, page, err
	}
	then, err = h.spanAt(q.since)
	query := fsm.DiffQuery{From: cmp.Or(q.key, q.From), To: q.To, Then: then.First, Last: then.Last, Past: q.kind == pastKeys, Limit: q.limit}
	if query.Past {
		query.Now = q.until.revision // of the previous page
	} else if err == nil && q.until.given {
		var until fsm.Span
		until, err = h.spanAt(q.until)
		switch query.Now, query.Last = until.Last, min(then.Last, until.Last); {
		case err != nil:
		case until.Last < then.First:
			err = badRequest(api.CodeInvalidParameter, "until is before since: swap them")
		case until.First != until.Last:
			err = &failure{
				status: http.StatusGone, code: api.CodeHistoryIncomplete,
				detail: fmt.Sprintf("until is somewhere between revisions %d and %d: give a later time, or a revision", until.First, until.Last),
			}
		case query.Now == 0: // which the state would take for the newest
			return then, page, nil
		}
	}
	if err == nil {
		page, err = h.node.State().Diff(query)
	}
	if gone, ok := errors.AsType[*fsm.CompactedError](err); ok && query.Past { // which survives compactions
		return then, page, errRestoredMeanwhile(gone.Oldest)
	}
	if err == nil {
		err = h.checkHidden(w, then.First)
	}
	if err != nil {
		return then, page, historyFailure(err)
	}
	n, size := fitting(page.Items, func(d *fsm.Difference) int {
		if query.Past {
			d.Now = nil
		}
		return len(d.Key) + versionSize(d.Then, q.keysOnly) + versionSize(d.Now, q.keysOnly)
	})
	if n < len(page.Items) {
		page.Items, page.Next = page.Items[:n], page.Items[n].Key
	}
	return then, page, h.memory.reserve(w, r, size)
}

// appendEnd completes the JSON of a page of differences or earlier keys.
func (q *pastQuery) appendEnd(b []byte, then fsm.Span, page fsm.DiffPage) []byte {
	if page.Next != "" {
		b = q.appendCursor(b, then.First, page.Now, then.Last-then.First, page.Next)
	}
	if page.Incomplete {
		b = append(b, `,"incomplete":true`...)
	}
	return append(b, "}\n"...)
}

func appendList[T any](b []byte, items []T, appendItem func([]byte, *T) []byte) []byte {
	b = append(b, '[')
	for i := range items {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendItem(b, &items[i])
	}
	return append(b, ']')
}

// appendChange appends the JSON of an api.Change, without the cost of encoding/json.
func appendChange(b []byte, c *fsm.Change, keysOnly bool) []byte {
	b = strconv.AppendUint(append(appendKeyField(b, c.Key), `,"revision":`...), c.Revision, 10)
	if !c.Time.IsZero() {
		b = append(c.Time.UTC().AppendFormat(append(b, `,"time":"`...), time.RFC3339Nano), '"')
	}
	if c.Author != "" {
		b, _ = appendString(append(b, `,"author":`...), c.Author)
	}
	if c.Message != "" {
		b, _ = appendString(append(b, `,"message":`...), c.Message)
	}
	if c.Approximate {
		b = append(b, `,"approximate":true`...)
	}
	return append(appendVersions(b, c.Before, c.After, keysOnly), '}')
}

// appendDifference appends the JSON of an api.Difference.
func appendDifference(b []byte, d *fsm.Difference, keysOnly bool) []byte {
	if b = appendVersions(appendKeyField(b, d.Key), d.Then, d.Now, keysOnly); d.Unknown {
		b = append(b, `,"unknown":true`...)
	}
	return append(b, '}')
}

// appendKeyField starts an object with a key.
func appendKeyField(b []byte, key string) []byte {
	b, inBase64 := appendString(append(b, `{"key":`...), key)
	if inBase64 {
		b = append(b, `,"encoding":"base64"`...)
	}
	return b
}

func appendVersions(b []byte, before, after *fsm.KeyValue, keysOnly bool) []byte {
	if before != nil {
		b = appendKeyValue(append(b, `,"before":`...), *before, !keysOnly)
	}
	if after != nil {
		b = appendKeyValue(append(b, `,"after":`...), *after, !keysOnly)
	}
	return b
}

func wireMoment(m fsm.Moment) api.Moment { return api.Moment{Revision: m.Revision, Time: m.Time.UTC()} }

func appendMoment(b []byte, m fsm.Moment) []byte {
	text, _ := json.Marshal(wireMoment(m)) // the log has only times that marshal
	return append(b, text...)
}

func appendRestore(b []byte, r *fsm.Restoration) []byte {
	text, _ := json.Marshal(api.Restore{Moment: wireMoment(r.Moment), Author: r.Author, Backup: wireMoment(r.Backup), Foreign: r.Foreign}) // likewise
	return append(b, text...)
}
