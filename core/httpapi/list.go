package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi/internal/buffer"
	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

const (
	maxPage = 10_000
	// A page ends early once it has this many bytes, regardless of the number of keys.
	maxPageBytes = 4 << 20
	// maxNewest is the highest limit for newest_before. This many keys always fit in one page.
	maxNewest = 10
)

var listParams = slices.Concat(readParams, rangeParams, atParams, []string{"limit", "cursor", "keys_only", "count_only", "newest_before", "delimiter", "rev"})

func (h *Handler) parseGetKeys(r *http.Request, _ string) (l listing, o node.ReadOptions, err error) {
	if l, err = parseListing(r.URL.RawQuery); err != nil {
		return l, o, err
	}
	o, err = h.readOptions(r)
	o.MinRevision = max(o.MinRevision, l.atLeast)
	return l, o, err
}

// getKeys returns a page of keys, or their count.
func (h *Handler) getKeys(w *response, r *http.Request, l listing, info readInfo) (err error) {
	if l.past != nil {
		return h.getKeysAt(w, r, *l.past, info)
	}
	if err := w.caller.Allow(r.Context(), service.ToRead(l.Range)); err != nil {
		return err
	}
	if err := h.checkRecent(w, l.Revision); err != nil { // a listing may have kept it
		return listingFailure(l, err)
	}
	if l.countOnly {
		return h.sendCount(w, info, l.Query)
	}
	body := buffer.Get()
	defer buffer.Put(body)
	var page fsm.Page
	if l.newestBefore == 0 {
		page, *body, err = h.pageOf(w, r, l, *body)
		if l.atLeast != 0 && errors.As(err, new(*fsm.CompactedError)) && h.pageFromPeer(w, r, info, l) {
			return nil
		}
	} else if page, err = h.node.State().Newest(l.Query, l.newestBefore); err == nil {
		*body, _ = appendPage(*body, page, l.Query)
	}
	if err != nil {
		return listingFailure(l, err)
	}
	setReadHeaders(w.Header(), info, node.Read{Revision: page.Revision, Term: h.node.Term()})
	w.send(http.StatusOK, typeJSON, *body)
	return nil
}

// listing is a parsed GET /keys request.
type listing struct {
	fsm.Query
	folders
	countOnly    bool
	newestBefore uint64 // the newest keys created before this revision, if it is not 0
	atLeast      uint64 // revision to wait for, since another node may have issued the cursor

	past *pastQuery // replaces the other fields in a listing of an earlier time
}

func parseListing(query string) (l listing, err error) {
	p := parseParameters(query)
	if l.past = parsePastListing(p); l.past != nil {
		return l, p.err
	}
	l.Query = fsm.Query{
		Range:    p.keys(),
		Revision: p.revision(),
		Limit:    p.limit(),
		KeysOnly: p.flag("keys_only"),
	}
	l.countOnly = p.flag("count_only")
	if p.has("newest_before") {
		l.parseNewest(p)
	}
	if p.has("delimiter") {
		l.parseFolders(p)
	}
	if !p.has("cursor") || p.err != nil {
		return l, p.err
	}
	if l.countOnly {
		return l, badRequest(api.CodeInvalidParameter, "count_only counts all keys of a range: leave the cursor out")
	}
	c, err := parseCursor(p.text("cursor"))
	if err != nil {
		return l, err
	}
	named := p.has("prefix") || p.has("from") || p.has("to")
	if named && (l.To != c.rest.To || !l.Contains(c.rest.From)) || l.Revision != 0 && l.Revision != c.revision {
		return l, badRequest(api.CodeInvalidCursor, "the cursor belongs to another listing: give the same range and revision with it, or neither")
	}
	l.Range, l.Revision, l.atLeast = c.rest, c.revision, c.revision
	return l, p.err
}

// parsePastListing returns nil unless the query or its cursor names a time.
func parsePastListing(p *parameters) *pastQuery {
	q := &pastQuery{kind: pastKeys, since: p.moment("at")}
	if !q.since.given && !q.setCursor(p.text("cursor")) {
		return nil
	}
	if p.flag("count_only") || slices.ContainsFunc([]string{"rev", "newest_before", "delimiter"}, p.has) {
		p.fail("a listing of an earlier time cannot be combined with rev, count_only, newest_before or delimiter")
	}
	q.Range = p.keys()
	q.parsePage(p)
	return q
}

// parseNewest parses newest_before. It excludes values, whose size would be unbounded, and cursors,
// which follow key order.
func (l *listing) parseNewest(p *parameters) {
	l.newestBefore = p.number("newest_before", "a revision: give a whole number, such as the create_revision of a key", 1, 1<<63)
	switch {
	case !l.KeysOnly || l.countOnly || p.has("cursor"):
		p.fail("newest_before returns a single page of keys without values: it requires keys_only and cannot be combined with count_only or a cursor")
	case l.Limit > maxNewest:
		p.fail("limit=%d is too high for newest_before, which returns at most %d keys", l.Limit, maxNewest)
	}
	l.Limit = max(l.Limit, 1)
}

// sizeOf estimates the length of a page's JSON. A full page exceeds maxPageBytes by its last item and
// its cursor. If the estimate left those out, the whole page would be copied to make room for them.
func sizeOf(page fsm.Page, q fsm.Query) int {
	const cursorBytes = 4 << 10
	total, largest := 0, 0
	for i := range page.Items {
		size := versionSize(&page.Items[i], q.KeysOnly)
		total, largest = total+size, max(largest, size)
	}
	return min(total, maxPageBytes+largest+cursorBytes)
}

// appendPage appends a page as JSON, and reports whether more pages follow.
func appendPage(b []byte, page fsm.Page, q fsm.Query) (text []byte, more bool) {
	b = append(b, `{"revision":`...)
	b = strconv.AppendUint(b, page.Revision, 10)
	b = append(b, `,"items":[`...)
	next := page.Next
	for i, kv := range page.Items {
		if len(b) > maxPageBytes {
			next = kv.Key
			break
		}
		if i > 0 {
			b = append(b, ',')
		}
		b = appendKeyValue(b, kv, !q.KeysOnly)
	}
	b = append(b, ']')
	if next != "" {
		b = append(b, `,"cursor":"`...)
		b = append(b, cursor{page.Revision, fsm.Range{From: next, To: q.To}}.String()...)
		b = append(b, '"')
	}
	return append(b, '}', '\n'), next != ""
}

func (h *Handler) sendCount(w *response, info readInfo, q fsm.Query) error {
	count, revision, err := h.node.State().Count(q.Range, q.Revision)
	if err != nil {
		return historyFailure(err)
	}
	setReadHeaders(w.Header(), info, node.Read{Revision: revision, Term: h.node.Term()})
	return w.sendJSON(http.StatusOK, typeJSON, api.Keys{Revision: revision, Items: []api.KeyValue{}, Count: &count})
}

// historyFailure gives the advice for a read to the error of a revision that this node does not have.
func historyFailure(err error) error {
	if err == nil {
		return nil
	}
	switch p := service.ProblemOf(err); p.Code {
	case api.CodeCompacted:
		return newFailure(err, p).withDetail(err.Error() + ": read a newer revision or the latest, and restart any listing")
	case api.CodeFutureRevision:
		return newFailure(err, p).withDetail(err.Error() + AdviceMinRevision)
	}
	return err
}

// parseDeleteKeys returns the mutation that the query describes.
func parseDeleteKeys(r *http.Request, _ string) (*commandpb.Mutation, error) {
	p := parseParameters(r.URL.RawQuery)
	keys, previous := p.keys(), p.flag("prev")
	if p.checkExplicit(); p.err != nil {
		return nil, p.err
	}
	m := command.DeleteRange([]byte(keys.From), []byte(keys.To))
	m.Previous = previous
	return m, nil
}

// deleteKeys deletes a range of keys, at one revision.
func deleteKeys(_ *response, _ *http.Request, m *commandpb.Mutation, _ []byte) (proposal, error) {
	return proposal{command: mutationCommand(m), reply: sendDeleted}, nil
}

// cursor is the position and revision at which a listing continues. Clients get it as an opaque
// string that any node accepts.
type cursor struct {
	revision uint64
	rest     fsm.Range
}

const cursorVersion = 1

func (c cursor) String() string {
	b := binary.AppendUvarint([]byte{cursorVersion}, c.revision)
	b = binary.AppendUvarint(b, uint64(len(c.rest.From)))
	b = append(b, c.rest.From...)
	b = append(b, c.rest.To...)
	return base64.RawURLEncoding.EncodeToString(b)
}

func parseCursor(s string) (cursor, error) {
	invalid := badRequest(api.CodeInvalidCursor, "invalid cursor %s: restart the listing without it", quote(s))
	b, err := base64.RawURLEncoding.Strict().DecodeString(s)
	if err != nil || len(b) == 0 || b[0] != cursorVersion {
		return cursor{}, invalid
	}
	revision, n := binary.Uvarint(b[1:])
	b = b[1+max(n, 0):]
	from, m := binary.Uvarint(b)
	b = b[max(m, 0):]
	if n <= 0 || m <= 0 || from == 0 || from > uint64(len(b)) {
		return cursor{}, invalid
	}
	return cursor{revision, fsm.Range{From: string(b[:from]), To: string(b[from:])}}, nil
}

// folders configures a listing that collapses keys into folders.
type folders struct {
	prefix    string // all listed keys start with it
	delimiter string // ends a folder's name; empty for a listing without folders
}

const defaultFolderPage = 1000

// parseFolders parses delimiter. A cursor does not include the prefix, so each page must repeat it.
func (l *listing) parseFolders(p *parameters) {
	l.folders = folders{p.text("prefix"), p.text("delimiter")}
	switch {
	case l.delimiter == "":
		p.fail("delimiter is empty: give the string that ends a folder name, such as a slash")
	case !p.has("prefix"):
		p.fail("delimiter requires prefix: give the folder to list, which may be empty")
	case !l.KeysOnly || l.countOnly || l.newestBefore != 0:
		p.fail("delimiter lists only names: it requires keys_only and cannot be combined with count_only or newest_before")
	}
	l.Limit = cmp.Or(l.Limit, defaultFolderPage)
}

// folderOf returns the folder below the prefix that contains key, or "" if there is none.
func (f folders) folderOf(key string) string {
	if at := strings.Index(key[len(f.prefix):], f.delimiter); at >= 0 {
		return key[:len(f.prefix)+at+len(f.delimiter)]
	}
	return ""
}

// list reads a page of a listing. A folder is an item with version 0, and its cost does not depend
// on its contents: after each folder, list reads one key, and doubles the batch until it finds the
// next folder.
func (h *Handler) list(l listing) (page fsm.Page, err error) {
	if l.delimiter == "" {
		return h.node.State().List(l.Query)
	}
	q := l.Query
	for q.Limit = 1; ; q.Limit = min(max(2*q.Limit, 1), l.Limit) {
		found, err := h.node.State().List(q)
		if err != nil {
			return fsm.Page{}, err
		}
		page.Revision, q.Revision, q.From = found.Revision, found.Revision, found.Next
		for _, kv := range found.Items {
			if len(page.Items) == l.Limit {
				page.Next = kv.Key
				return page, nil
			}
			if folder := l.folderOf(kv.Key); folder != "" {
				page.Items = append(page.Items, fsm.KeyValue{Key: folder})
				q.From, q.Limit = fsm.Prefix(folder).To, 0
				break
			}
			page.Items = append(page.Items, kv)
		}
		if q.From == "" || !l.Contains(q.From) {
			return page, nil
		}
	}
}

const (
	// listingIdleTimeout is how long a listing's revision is kept after a page. listingLinger is
	// how long it is kept after the last page, since another listing may be reading the same
	// revision.
	listingIdleTimeout = 5 * time.Minute
	listingLinger      = 10 * time.Second
)

// keptRevisions pins the revisions of listings in progress, and releases them when no page has been
// requested for a while.
type keptRevisions struct {
	node Node

	mu     sync.Mutex
	timers map[uint64]*time.Timer
}

func newKeptRevisions(n Node) *keptRevisions {
	return &keptRevisions{node: n, timers: map[uint64]*time.Timer{}}
}

// keep pins the revision of a page that is not the last, and returns it. Revision 0 means the
// latest. It fails if the revision was compacted.
func (k *keptRevisions) keep(revision uint64) (uint64, error) {
	revision, err := k.node.State().Keep(revision)
	if err == nil {
		k.releaseAfter(revision, listingIdleTimeout)
	}
	return revision, err
}

// finish is called for the last page of a listing.
func (k *keptRevisions) finish(revision uint64) { k.releaseAfter(revision, listingLinger) }

func (k *keptRevisions) releaseAfter(revision uint64, d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if end := k.timers[revision]; end != nil && end.Stop() {
		end.Reset(d)
		return
	} else if d == listingLinger {
		return // nothing is kept
	}
	var end *time.Timer
	end = time.AfterFunc(d, func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.timers[revision] == end {
			delete(k.timers, revision)
			k.node.State().Release(revision)
		}
	})
	k.timers[revision] = end
}

func (k *keptRevisions) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for revision, end := range k.timers {
		end.Stop()
		delete(k.timers, revision)
		k.node.State().Release(revision)
	}
}

// pageOf reads and encodes a page of a listing, and pins its revision if more pages follow.
func (h *Handler) pageOf(w *response, r *http.Request, l listing, body []byte) (fsm.Page, []byte, error) {
	for {
		page, err := h.list(l)
		if l.Revision == 0 && errors.As(err, new(*fsm.CompactedError)) { // compacted during the read
			if l.Revision, err = h.revisions.keep(0); err == nil {
				continue
			}
		}
		if err != nil {
			return page, body, err
		}
		h.memory.release(w, 0) // from an earlier attempt
		size := sizeOf(page, l.Query)
		if err := h.memory.reserve(w, r, size); err != nil {
			return page, body, err
		}
		text, more := appendPage(slices.Grow(body, size), page, l.Query)
		switch {
		case !more && l.atLeast != 0:
			h.revisions.finish(page.Revision)
			return page, text, nil
		case !more:
			return page, text, nil
		}
		if _, err = h.revisions.keep(page.Revision); err == nil || l.Revision != 0 {
			return page, text, nil
		}
		// The history is so short that the revision is gone already.
		if l.Revision, err = h.revisions.keep(0); err != nil {
			return page, text, err
		}
	}
}

// listingFailure converts the error for a page that no node can serve any more.
func listingFailure(l listing, err error) error {
	if l.atLeast == 0 || !errors.As(err, new(*fsm.CompactedError)) {
		return historyFailure(err)
	}
	return asFailure(err).withDetail(fmt.Sprintf("revision %d of this listing is gone: it is kept for %v after each page, unless later changes exceed %d MiB, too many listings are in progress, or the cluster is restored. Restart the listing and read its pages sooner",
		l.Revision, listingIdleTimeout, fsm.KeptBytes>>20))
}

// pageFromPeer fetches the page from another member when this node no longer has the listing's
// revision. The listing may have started on that member, which then still keeps the revision. It
// reports false if no member has it.
func (h *Handler) pageFromPeer(w *response, r *http.Request, info readInfo, l listing) bool {
	if forwarded(r) {
		return false
	}
	ctx, cancel := w.withTimeout(r, h.opts.RequestTimeout)
	defer cancel()
	query := r.URL.Query()
	for _, name := range readParams { // they apply to this node's state
		query.Del(name)
	}
	onBehalfOf, err := w.caller.OnBehalfOf()
	if err != nil {
		return false
	}
	var reserving sync.Mutex
	reserve := func(size int) error {
		reserving.Lock()
		defer reserving.Unlock()
		return h.memory.reserve(w, r, size)
	}
	target := r.URL.EscapedPath() + "?" + query.Encode()
	id, body := h.firstAnswer(ctx, func(ctx context.Context, member node.Peer) ([]byte, error) {
		body, err := h.service.Link().GetFor(ctx, onBehalfOf, member, target, reserve)
		if err != nil {
			h.opts.Logger.Debug("cannot get a page of a listing from another node", "node", member.ID, "revision", l.Revision, "error", err)
		}
		return body, err
	})
	if id == "" {
		return false
	}
	w.Header()[headerNode] = []string{id}
	setReadHeaders(w.Header(), info, node.Read{Revision: l.Revision, Term: h.node.Term()})
	w.send(http.StatusOK, typeJSON, body)
	return true
}

// peerStagger is how long a member may take to answer before the next is asked too.
const peerStagger = 250 * time.Millisecond

// firstAnswer asks the other members in turn, and returns the first success. The id is empty if there is none.
func (h *Handler) firstAnswer(ctx context.Context, ask func(context.Context, node.Peer) ([]byte, error)) (id string, body []byte) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var asking sync.WaitGroup
	var first sync.Once
	for _, m := range h.node.Cluster().Members {
		if m.ID == h.node.ID() || m.HTTPAddr == "" {
			continue
		}
		failed := make(chan struct{})
		asking.Go(func() {
			answer, err := ask(ctx, m.Peer)
			if err != nil {
				close(failed)
				return
			}
			first.Do(func() { id, body = m.ID, answer })
			cancel()
		})
		if !await.SleepOrWake(ctx, peerStagger, failed) {
			break
		}
	}
	asking.Wait()
	return id, body
}
