package opstream

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi/internal/buffer"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/internal/outcome"
	"github.com/forkbikash/keyval/core/node"
)

// batches holds the plain operations that arrived together, by kind.
type batches struct {
	writes, renewals    plainWrites // renewals need no log entry, unless they share one with a write
	stale, linearizable plainReads
}

func newBatches() *batches {
	g := new(batches)
	g.stale.options.Consistency, g.linearizable.options.Consistency = node.ReadStale, node.ReadLinearizable
	return g
}

// userOp is an operation, its user, and its fields without those that hold the user and the tag.
type userOp struct {
	*mux.Operation
	fields     mux.Fields
	user       uint64
	credential access.Credential
	tag        inflight.Tag
}

// take adds o if it is plain, and reports whether it did. The API serves other operations.
func (g *batches) take(o userOp, l fsm.Limits, defaultLevel node.Consistency) bool {
	if o.Method != http.MethodGet {
		return g.writes.take(o, l)
	}
	key, options, ok := parsePlainRead(o, l, defaultLevel)
	return ok && (g.stale.take(o, key, options) || g.linearizable.take(o, key, options))
}

// flush serves each batch in g that is full, or every batch if all is true.
func (s *stream) flush(g *batches, all bool) bool {
	return (!all && !g.renewals.full() || s.propose(&g.renewals)) &&
		(!all && !g.writes.full() || s.propose(&g.writes)) &&
		(!all && !g.linearizable.full() || s.serveReads(&g.linearizable)) &&
		(!all && !g.stale.full() || s.serveReads(&g.stale))
}

const etag = "Etag" // as net/http writes it

const (
	// Limits on a batch of plain operations.
	maxPlain      = 128
	maxPlainBytes = 256 << 10
)

// plain is a batch of single-key operations of one kind with no unusual options. They make up most
// of a busy stream, so they are served together, without a request, a response and a goroutine for
// each.
type plain struct {
	operations []mux.Operation
	bytes      int
	began      time.Time // when the first arrived
}

func (p *plain) add(o *mux.Operation) {
	if len(p.operations) == 0 {
		p.began = time.Now()
	}
	p.operations = append(p.operations, *o)
	p.bytes += len(o.Body)
}

func (p *plain) full() bool { return len(p.operations) >= maxPlain || p.bytes >= maxPlainBytes }

// plainKey returns the key that target names. It reports false for any unusual target, which the
// API then serves or refuses.
func plainKey(target string, l fsm.Limits) (key string, ok bool) {
	path, ok := strings.CutPrefix(target, "/key/")
	escaped := false
	for i := range len(path) {
		switch c := path[i]; {
		case c <= ' ' || c == '#' || c == '?' || c == 0x7f:
			return "", false
		case c == '%':
			escaped = true
		}
	}
	if key = path; escaped {
		var err error
		key, err = url.PathUnescape(path)
		ok = ok && err == nil
	}
	return key, ok && key != "" && len(key) <= l.Key
}

// gather adds o to a batch if it is plain, and reports whether it did.
func (s *stream) gather(pending *batches, o *mux.Operation, l fsm.Limits) bool {
	user, credential, fields, known := s.api.Sender(o.Fields)
	if !known {
		return false
	}
	var tag inflight.Tag
	if s.relays { // otherwise the API refuses a tag
		tag, fields = inflight.Cut(fields)
	}
	if s.takeOne(pending, userOp{o, fields, user, credential, tag}, l) {
		return true
	}
	// Trace headers do not prevent batching if the operation is not sampled here.
	rest := untraced(fields)
	return len(rest) < len(fields) && s.takeOne(pending, userOp{o, rest, user, credential, tag}, l)
}

func (s *stream) takeOne(pending *batches, o userOp, l fsm.Limits) bool {
	return pending.take(o, l, s.Consistency) || pending.takeCall(o, s.api)
}

var traceFields = [][]byte{[]byte("\nTraceparent: "), []byte("\nTracestate: ")}

// untraced returns f without its trace headers.
func untraced(f mux.Fields) mux.Fields {
	for _, name := range traceFields {
		for {
			at := bytes.Index(f, name)
			if at < 0 {
				break
			}
			rest := f[at+len(name):]
			if end := bytes.IndexByte(rest, '\n'); end >= 0 {
				rest = rest[end:]
			} else {
				rest = nil
			}
			f = append(f[:at:at], rest...)
		}
	}
	return f
}

// plainReads is a batch of raw value reads at one consistency level that any node can serve.
type plainReads struct {
	plain
	keys    []string
	users   []uint64         // the user of each read
	options node.ReadOptions // satisfies all reads in the batch
}

const (
	acceptBytes  = "\nAccept: " + api.TypeBytes
	levelDefault = "\n" + api.HeaderConsistency + ": " + api.DefaultConsistency
)

// parsePlainRead returns the key and the options of o, as the HTTP handler would. It reports false
// unless o has one of the forms that the Go client sends.
func parsePlainRead(o userOp, l fsm.Limits, defaultLevel node.Consistency) (key string, options node.ReadOptions, ok bool) {
	byDefault := string(o.fields) == acceptBytes+levelDefault
	path, query, _ := strings.Cut(o.Target, "?")
	key, ok = plainKey(path, l)
	ok = ok && len(o.Body) == 0 && (byDefault || string(o.fields) == acceptBytes)
	options.Consistency = cmp.Or(defaultLevel, node.ReadLinearizable)
	named, revision, _ := strings.Cut(query, "&")
	switch {
	case named == "consistency=linearizable":
		options.Consistency = node.ReadLinearizable
	case query == "consistency=stale":
		options.Consistency = node.ReadStale
	case query != "":
		options.Consistency, revision = cmp.Or(defaultLevel, node.ReadStale), query
	}
	if byDefault && defaultLevel == node.ReadStale {
		options.Consistency = node.ReadStale
	}
	if revision != "" {
		text, only := strings.CutPrefix(revision, "min_revision=")
		var err error
		options.MinRevision, err = strconv.ParseUint(text, 10, 64)
		ok = ok && only && err == nil
	}
	return key, options, ok
}

// take adds o, a plain read of key, if it has the level of this batch.
func (p *plainReads) take(o userOp, key string, options node.ReadOptions) bool {
	if options.Consistency != p.options.Consistency {
		return false
	}
	p.add(o.Operation)
	p.keys, p.users = append(p.keys, key), append(p.users, o.user)
	p.options.MinRevision = max(p.options.MinRevision, options.MinRevision)
	return true
}

// noWait is a canceled context, for calls that must not block.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// serveReads serves the batch p and empties it. It starts a goroutine only for reads that must
// wait.
func (s *stream) serveReads(p *plainReads) bool {
	if len(p.keys) == 0 {
		return true
	}
	if !s.begin(len(p.keys), 0) {
		return false
	}
	if p.options.Consistency == node.ReadStale {
		if age, err := s.Node.ReadBarrier(noWait, p.options); err == nil {
			s.sendReads(p, age)
			p.operations, p.keys, p.users, p.options.MinRevision = p.operations[:0], p.keys[:0], p.users[:0], 0
			return true
		}
	}
	taken := *p
	*p = plainReads{options: node.ReadOptions{Consistency: p.options.Consistency}}
	s.run(func() { s.awaitReads(&taken) })
	return true
}

// batchWait is how long reads wait for their shared read barrier before each is served
// individually.
const batchWait = time.Second

func (s *stream) awaitReads(p *plainReads) {
	ctx, cancel := context.WithTimeout(s.ctx, batchWait)
	defer cancel()
	age, err := s.ReadBarrier(ctx, p.options)
	if err != nil {
		s.serveEach(s.ctx, &p.plain)
		return
	}
	s.sendReads(p, age)
}

// sendReads sends the same responses as the HTTP handler would.
func (s *stream) sendReads(p *plainReads, age time.Duration) {
	common := appendReadFields(make(mux.Fields, 0, readFieldsSize), p.options.Consistency, age)
	responses, count, refused := buffer.Get(), 0, 0
	add := func(results []byte) []byte { return append(results, *responses...) }
	for i := range p.keys {
		if !s.api.MayRead(p.users[i], p.keys[i]) {
			refused++
			o := p.operations[i]
			s.serving.Go(func() { s.serve(s.ctx, &o) })
			continue
		}
		r := s.readResult(p.keys[i], common)
		*responses = s.appendResult(*responses, &p.operations[i], &r, p.began)
		count++
		if len(*responses) >= buffer.MaxPooled {
			s.finish(count, 0, add)
			*responses, count = (*responses)[:0], 0
		}
	}
	s.finish(count, 0, add)
	s.reads.Add(uint64(len(p.keys) - refused))
	buffer.Put(responses)
}

// readFieldsSize is enough for all fields of a read's result.
const readFieldsSize = 192

// appendReadFields appends the fields that all reads of a batch have.
func appendReadFields(f mux.Fields, level node.Consistency, age time.Duration) mux.Fields {
	f = f.With("Content-Type", api.TypeBytes).With(api.HeaderConsistency, level.String())
	if level == node.ReadStale && age != node.UnknownAge {
		f = f.With(api.HeaderStale, strconv.FormatInt(age.Milliseconds(), 10))
	}
	return f
}

// readResult reads a key. It appends to fields, and its body may share the state's memory.
func (s *stream) readResult(key string, fields mux.Fields) mux.Result {
	read := s.Node.Get([]byte(key))
	fields = strconv.AppendUint(append(fields, "\n"+api.HeaderRevision+": "...), read.Revision, 10)
	fields = strconv.AppendUint(append(fields, "\n"+api.HeaderTerm+": "...), read.Term, 10)
	if !read.Found {
		return *s.api.Fail(&NoKeyError{key}, fields)
	}
	fields = append(strconv.AppendUint(append(fields, "\n"+etag+`: "`...), read.ModRevision, 10), '"')
	return mux.Result{Status: http.StatusOK, Fields: fields, Body: read.Value.Bytes()}
}

// plainWrites is a batch of renewals, or one of single-key puts and deletes, possibly in sessions, and calls of
// another API.
type plainWrites struct {
	plain
	commands []*commandpb.Command
	answers  []answerFunc // of calls; nil for the others
}

// take adds o if it is a plain write.
func (p *plainWrites) take(o userOp, l fsm.Limits) bool {
	key, ok := plainKey(o.Target, l)
	if !ok || len(o.Body) > l.Value {
		return false
	}
	var c *commandpb.Command
	switch {
	case o.Method == http.MethodPut:
		c = command.Write(command.Put([]byte(key), o.Body))
	case o.Method == http.MethodDelete && len(o.Body) == 0:
		c = command.Write(command.Delete([]byte(key)))
	default:
		return false
	}
	if !applyFields(c, o.fields) {
		return false
	}
	p.append(o, c, nil)
	return true
}

// applyFields copies a session position and a message to c. It reports false for any other field,
// and for one that is invalid or repeated.
func applyFields(c *commandpb.Command, fields mux.Fields) bool {
	for name, value := range fields.All() {
		switch {
		case string(name) == api.HeaderSession && c.GetSessionId() == 0:
			id, request, acknowledged, ok := api.ParseSession(string(value))
			if !ok {
				return false
			}
			command.InSession(c, id, request, acknowledged)
		case string(name) == api.HeaderMessage && c.GetMessage() == "":
			message, err := api.ParseMessage(string(value))
			if err != nil || message == "" {
				return false
			}
			command.WithMessage(c, message)
		default:
			return false
		}
	}
	return true
}

func (p *plainWrites) append(o userOp, c *commandpb.Command, answer answerFunc) {
	p.add(o.Operation)
	c.Token, c.CredentialDigest = o.credential.Token, o.credential.Digest
	o.tag.Mark(c)
	p.commands = append(p.commands, command.As(c, o.user))
	p.answers = append(p.answers, answer)
}

// propose proposes the batch p and empties it.
func (s *stream) propose(p *plainWrites) bool {
	if len(p.commands) == 0 {
		return true
	}
	taken := *p
	*p = plainWrites{}
	if !s.begin(len(taken.commands), taken.bytes) {
		return false
	}
	if s.Congested != nil && s.Congested() {
		for _, group := range taken.byGroup() {
			s.run(func() { s.servePlain(group) })
		}
		return true
	}
	s.run(func() { s.servePlain(&taken) })
	return true
}

// byGroup divides p, so that a group that causes no load does not wait for one that does.
func (p *plainWrites) byGroup() map[string]*plainWrites {
	groups := make(map[string]*plainWrites)
	for i, c := range p.commands {
		name := fsm.GroupOfCommand(c)
		if groups[name] == nil {
			groups[name] = new(plainWrites)
		}
		g := groups[name]
		g.add(&p.operations[i])
		g.began = p.began
		g.commands, g.answers = append(g.commands, c), append(g.answers, p.answers[i])
	}
	return groups
}

func (s *stream) servePlain(p *plainWrites) {
	ordered, end := s.api.Order(s.ctx, p.commands)
	ctx, cancel := context.WithTimeout(ordered, s.Timeout)
	defer cancel()
	results, err := s.Node.ProposeAll(ctx, p.commands)
	repeatable := !errors.Is(err, node.ErrUnknownOutcome) || p.commands[0].GetKeepLease() != nil
	if err != nil && repeatable && ctx.Err() == nil { // the API can forward or refuse the operations
		if _, follows := errors.AsType[*node.NotLeaderError](err); follows {
			s.forward(ctx, ordered, p)
		} else {
			s.serveEach(ordered, &p.plain)
		}
		end()
		return
	}
	end()
	s.writes.Add(uint64(len(p.operations)))
	common := s.writeFields()
	responses, count, bytes := buffer.Get(), len(p.operations), p.bytes
	var reserved int64
	for i := range p.operations {
		o := &p.operations[i]
		var r *mux.Result
		switch {
		case err != nil:
			r = s.api.Fail(err, nil)
		case errors.Is(results[i].Err, outcome.ErrOtherTerm):
			r = s.api.Fail(fmt.Errorf("%w: %w", node.ErrNoLeader, results[i].Err), nil)
		case p.answers[i] != nil && results[i].Err != nil:
			count, bytes = count-1, bytes-len(o.Body)
			s.serving.Go(func() { s.serve(s.ctx, o) })
		case p.answers[i] != nil:
			var more int64
			r, more = p.answers[i](&results[i])
			reserved += more
		case results[i].Err != nil:
			r = s.api.Fail(&RefusedError{results[i].Err, results[i].Revision}, nil)
		default:
			*responses = s.appendWritten(*responses, o, &results[i], common, p.began)
		}
		if r != nil {
			*responses = s.appendResult(*responses, o, r, p.began)
		}
	}
	s.finish(count, bytes, func(results []byte) []byte { return append(results, *responses...) })
	s.Memory.Release(reserved)
	buffer.Put(responses)
}

// serveEach serves the operations of a started batch individually, and waits for them.
func (s *stream) serveEach(ctx context.Context, p *plain) {
	var serving sync.WaitGroup
	for i := range p.operations {
		serving.Go(func() { s.serve(ctx, &p.operations[i]) })
	}
	serving.Wait()
}

// appendResult appends the result of an operation that the API has not served.
func (s *stream) appendResult(b []byte, o *mux.Operation, r *mux.Result, began time.Time) []byte {
	s.observe(o, r.Status, began)
	r.Number = o.Number
	return r.Append(b)
}

// writeFields returns the fields that the results of all writes have.
func (s *stream) writeFields() mux.Fields {
	return mux.Fields(nil).With("Content-Type", "application/json").With(api.HeaderTerm, strconv.FormatUint(s.Node.Term(), 10))
}

// appendWritten appends the same response to a plain write as the HTTP handler would send.
func (s *stream) appendWritten(b []byte, o *mux.Operation, r *fsm.Result, common mux.Fields, began time.Time) []byte {
	var space [256]byte
	fields := append(mux.Fields(space[:0]), common...)
	fields = strconv.AppendUint(append(fields, "\n"+api.HeaderRevision+": "...), r.Revision, 10)
	body := strconv.AppendUint(append(make([]byte, 0, 64), `{"revision":`...), r.Revision, 10)
	if o.Method == http.MethodDelete {
		body = strconv.AppendUint(append(body, `,"deleted":`...), r.Deleted, 10)
	} else {
		fields = append(strconv.AppendUint(append(fields, "\n"+etag+`: "`...), r.Revision, 10), '"')
	}
	if r.Repeated {
		fields = fields.With(api.HeaderRepeated, "true")
	}
	return s.appendResult(b, o, &mux.Result{Status: http.StatusOK, Fields: fields, Body: append(body, "}\n"...)}, began)
}

// Command is the command for a renewal, or for a call of another API.
type Command struct {
	*commandpb.Command
	// Answer builds the result of the call. It is not called for a refused command: since that
	// changed nothing, the API serves the operation again to produce the error.
	// It does not wait, and may reserve some of the server's memory, which the stream releases.
	Answer answerFunc
}

type answerFunc = func(r *fsm.Result) (_ *mux.Result, reserved int64)

// takeCall adds o if it is a call that maps to one command. A transaction needs a tag, or its answer may have to
// wait for memory.
func (g *batches) takeCall(o userOp, by API) bool {
	if len(o.fields) > 0 {
		return false
	}
	c := by.Command(o.Operation)
	if c == nil || c.GetTxn() != nil && o.tag == (inflight.Tag{}) {
		return false
	}
	if c.GetKeepLease() != nil {
		g.renewals.append(o, c.Command, c.Answer)
	} else {
		g.writes.append(o, c.Command, c.Answer)
	}
	return true
}
