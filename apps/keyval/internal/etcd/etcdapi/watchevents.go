package etcdapi

import (
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/gzip"  // lets clients compress
	_ "google.golang.org/grpc/encoding/proto" // registers what codec goes by
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/core/watch"
)

// Field numbers of etcd's messages.
const (
	eventsField = 11 // of WatchResponse

	fieldEventType     = 1 // of Event
	fieldEventKey      = 2
	fieldEventPrevious = 3
)

// watchChanges holds events as they appear in responses, encoded once for all watches on a
// range. It is indexed by the option bits below.
type watchChanges [8]*watch.Chunks

const (
	withPrevious = 1 << iota
	withoutPuts
	withoutDeletes
)

func (s *Server) newWatchChanges(h *watch.Hub) (all watchChanges) {
	for kind := range all {
		all[kind] = h.NewRevisions(func(b []byte, e fsm.Event) ([]byte, error) {
			if e.Deleted && kind&withoutDeletes != 0 || !e.Deleted && kind&withoutPuts != 0 {
				return b, nil
			}
			return s.appendEvent(b, &e, kind&withPrevious != 0), nil
		})
	}
	return all
}

func (all *watchChanges) of(r *pb.WatchCreateRequest) *watch.Chunks {
	kind := 0
	if r.PrevKv {
		kind |= withPrevious
	}
	for _, f := range r.Filters {
		switch f {
		case pb.WatchCreateRequest_NOPUT:
			kind |= withoutPuts
		case pb.WatchCreateRequest_NODELETE:
			kind |= withoutDeletes
		}
	}
	return all[kind]
}

// appendEvent appends a change to an encoded response. It unpacks the values directly into b.
func (s *Server) appendEvent(b []byte, e *fsm.Event, previous bool) []byte {
	kind, size := mvccpb.Event_PUT, lengthSize(keySize(&e.KeyValue))
	if e.Deleted {
		kind = mvccpb.Event_DELETE
	}
	var was fsm.KeyValue
	if previous {
		if was, previous = s.versionBefore(e); previous {
			size += lengthSize(keySize(&was))
		}
	}
	size += numberSize(int64(kind))
	b = appendLength(slices.Grow(b, lengthSize(size)), eventsField, size)
	b = appendKeyValue(appendNumber(b, fieldEventType, int64(kind)), fieldEventKey, &e.KeyValue)
	if previous {
		b = appendKeyValue(b, fieldEventPrevious, &was)
	}
	return b
}

// versionBefore returns the key as it was before the revision of a change. It reports false if the key did
// not exist, or etcd would have compacted it.
func (s *Server) versionBefore(e *fsm.Event) (was fsm.KeyValue, found bool) {
	was, found = e.Previous()
	if !found || e.ModRevision == 1 || !s.hasPrevious(e.ModRevision) { // revision 0 would mean the newest
		return was, false
	}
	if was.ModRevision == e.ModRevision { // the same transaction had put it
		key := []byte(e.Key)
		before, err := s.node.GetAt(key, e.ModRevision-1)
		return before.KeyValue, err == nil && before.Found
	}
	return was, true
}

// hasPrevious reports whether the events of a revision include the previous versions. The node has
// them for every event. etcd lacks them at the revision that a client has compacted to, and
// Kubernetes' tests rely on that. Anywhere else, an event without them stalls Kubernetes' watch.
func (s *Server) hasPrevious(revision uint64) bool {
	return !s.node.State().CompactedAsEtcd(revision - 1)
}

// deliver sends the next changes to the watch that has waited longest.
func (ws *watchStream) deliver() error {
	w := ws.behind[0]
	ws.behind = ws.behind[1:]
	w.busy = false
	at, why, err := ws.send(w)
	if err != nil {
		return err
	}
	if why == nil {
		why = w.Advance(at)
	}
	if why != nil {
		return ws.cancel(w, why)
	}
	ws.schedule(ws.upTo, w.Watch)
	return nil
}

// send sends one or more whole revisions. It returns the watch's new position, or why the
// watch must be canceled.
func (ws *watchStream) send(w *watcher) (at fsm.Position, why, err error) {
	var r changesResponse
	for at = w.At(); ; {
		c := ws.read(w, at)
		if c.Err != nil {
			return at, c.Err, nil
		}
		if why, err := ws.authorize(w); why != nil || err != nil {
			return at, why, err
		}
		if w.fragment && r.size > 0 && r.size+len(c.Text) >= ws.s.maxMessage() {
			if err := ws.sendChanges(w, &r, true); err != nil {
				return at, nil, err
			}
			r = changesResponse{}
		}
		r.add(c)
		if at = c.Next; at.N == 0 {
			break
		}
	}
	if r.size == 0 {
		return at, nil, nil
	}
	if !w.live { // like etcd, report its position to a watch that is catching up
		r.revision = at.Revision
	}
	return at, nil, ws.sendChanges(w, &r, false)
}

// read returns the changes for w after a position. If the shared chunk may hold more than w
// should see, it reads a private one.
func (ws *watchStream) read(w *watcher, after fsm.Position) *watch.Chunk {
	c := w.changes.Read(w.Watch, after)
	upTo := ws.upTo
	if upTo == 0 {
		upTo = c.Last
	}
	if c.Last > upTo || w.previous && len(c.Text) > 0 && !ws.s.hasPrevious(after.Revision+1) {
		return w.changes.ReadUpTo(w.Watch, after, upTo)
	}
	return c
}

// authorize is called after each read of changes, so that no change after a revocation is
// sent. A non-nil why cancels the watch for lack of permission. A non-nil err ends the stream
// because its credential is no longer valid: clients log in again for a new stream, but not
// for a new watch.
func (ws *watchStream) authorize(w *watcher) (why, err error) {
	if !ws.s.node.Access().Enforced() {
		return nil, nil
	}
	if err = callerIn(ws.ctx).Check(service.ToRead(w.keys)); err != nil && errors.As(err, new(*access.DeniedError)) {
		return err, nil
	}
	return nil, err
}

// changesResponse is a response with changes.
type changesResponse struct {
	changes  encoded
	size     int
	revision uint64 // of the last change
}

func (r *changesResponse) add(c *watch.Chunk) {
	if len(c.Text) > 0 {
		r.changes, r.size, r.revision = append(r.changes, c.Text), r.size+len(c.Text), c.Last
	}
}

func (ws *watchStream) sendChanges(w *watcher, r *changesResponse, more bool) error {
	w.quiet = false
	head, err := proto.Marshal(&pb.WatchResponse{Header: ws.s.header(r.revision), WatchId: w.id, Fragment: more})
	if err != nil {
		return err
	}
	return ws.to.SendMsg(append(encoded{head}, r.changes...))
}

// encoded is a message made of parts that were encoded once for all recipients. This server's
// [grpc.ServerStream] sends it like any other message.
type encoded [][]byte

// codec is gRPC's protobuf codec, except that it passes encoded messages through and does not
// copy the values of keys.
type codec struct {
	encoding.CodecV2
	meter Meter // may be nil
}

func newCodec(m Meter) codec { return codec{encoding.GetCodecV2("proto"), m} }

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := c.encode(v)
	if c.meter != nil {
		c.meter.Sent(data.Len())
	}
	return data, err
}

func (c codec) encode(v any) (mem.BufferSlice, error) {
	switch v := v.(type) {
	case *lazyAnswer:
		return v.encode(v.message), nil
	case encoded:
		all := make(mem.BufferSlice, len(v))
		for i, part := range v {
			all[i] = mem.SliceBuffer(part)
		}
		return all, nil
	}
	return c.CodecV2.Marshal(v)
}

// into decodes the message, for transports other than gRPC.
func (e encoded) into(m proto.Message) error {
	for _, part := range e {
		if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(part, m); err != nil {
			return err
		}
	}
	return nil
}
