package httpapi

import (
	"bytes"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi/internal/opstream"
	"github.com/forkbikash/keyval/core/node"
)

const (
	// maxLeaseTTL is 30 years, in seconds.
	maxLeaseTTL = 30 * 365 * 24 * 3600
	// leasedKeyMemory estimates what describing a key of a lease takes, apart from its name.
	leasedKeyMemory = 384
)

// postLease grants a lease.
func postLease(_ *response, _ *http.Request, _ string, body []byte) (proposal, error) {
	if err := checkJSON(body); err != nil {
		return proposal{}, err
	}
	var req api.LeaseRequest
	if err := api.UnmarshalRequest(body, &req); err != nil {
		return proposal{}, badRequest(api.CodeInvalidTTL, `invalid lease request: send only the time to live in whole seconds, such as {"ttl":30}`)
	}
	if req.TTL < 1 || req.TTL > maxLeaseTTL {
		return proposal{}, badRequest(api.CodeInvalidTTL, "ttl is %d: a lease must last from 1 to %d seconds", req.TTL, maxLeaseTTL)
	}
	return proposal{command: command.GrantLease(time.Duration(req.TTL) * time.Second), reply: func(w *response, result fsm.Result) error {
		return w.sendJSON(http.StatusOK, typeJSON, api.Lease{ID: formatLease(result.ID), TTL: req.TTL})
	}}, nil
}

// keepLease renews a lease. It responds only once no revocation can precede the renewal, so the
// renewal holds even if the leader changes.
func (h *Handler) keepLease(_ *response, _ *http.Request, arg string, _ []byte) (proposal, error) {
	id, err := parseLease(arg)
	if err != nil {
		return proposal{}, err
	}
	return proposal{command: command.KeepLease(id), reply: func(w *response, _ fsm.Result) error {
		body, err := h.renewed(id)
		if err != nil {
			return refusedCommand(err)
		}
		w.send(http.StatusOK, typeJSON, body)
		return nil
	}}, nil
}

// renewed returns the answer to a renewal. It fails if the lease was revoked since.
func (h *Handler) renewed(id uint64) ([]byte, error) {
	l, found := h.node.FindLease(id)
	if !found {
		return nil, fsm.ErrNoLease
	}
	return append(appendLease(make([]byte, 0, 64), l), '\n'), nil
}

// renewal is [operations.Command] for the renewal of a lease.
func (s operations) renewal(o *mux.Operation) *opstream.Command {
	arg, isLease := strings.CutPrefix(o.Target, "/leases/")
	arg, renews := strings.CutSuffix(arg, "/keepalive")
	if !isLease || !renews || o.Method != http.MethodPost || len(o.Body) > 0 {
		return nil
	}
	id, err := parseLease(arg)
	if err != nil {
		return nil
	}
	return &opstream.Command{Command: command.KeepLease(id), Answer: func(r *fsm.Result) (*mux.Result, int64) {
		body, err := s.h.renewed(id)
		if err != nil {
			return s.Fail(&opstream.RefusedError{Err: err, Revision: r.Revision}, nil), 0
		}
		fields := make(mux.Fields, 0, 96).With(contentType, typeJSON[0]).With(headerRevision, strconv.FormatUint(r.Revision, 10))
		return &mux.Result{Status: http.StatusOK, Fields: fields.With(headerTerm, strconv.FormatUint(s.h.node.Term(), 10)), Body: body}, 0
	}}
}

func deleteLease(_ *response, _ *http.Request, arg string, _ []byte) (proposal, error) {
	id, err := parseLease(arg)
	if err != nil {
		return proposal{}, err
	}
	return proposal{command: command.RevokeLease(id, 0), reply: sendDeleted}, nil
}

func (h *Handler) parseGetLease(r *http.Request, arg string) (id uint64, o node.ReadOptions, err error) {
	if id, err = parseLease(arg); err != nil {
		return 0, o, err
	}
	o, err = h.readOptions(r)
	return id, o, err
}

func (h *Handler) getLease(w *response, r *http.Request, id uint64, info readInfo) error {
	w.setStateHeaders(info)
	l, keys, err := h.node.Lease(id)
	if err != nil {
		return refusedCommand(err)
	}
	if keys, err = w.caller.VisibleKeys(r.Context(), l, keys); err != nil {
		return err
	}
	size := 0
	for _, k := range keys {
		size += 2*len(k) + leasedKeyMemory
	}
	if err := h.memory.reserve(w, r, size); err != nil {
		return err
	}
	lease := wireLease(l)
	for _, k := range keys {
		if read := h.node.Get([]byte(k)); read.Found {
			lease.Keys = append(lease.Keys, wireKeyOf(k, lease.ID, read))
		}
	}
	return w.sendJSON(http.StatusOK, typeJSON, lease)
}

func (h *Handler) getLeases(w *response, r *http.Request, _ string, info readInfo) error {
	w.setStateHeaders(info)
	u, err := w.caller.User(r.Context())
	if err != nil {
		return err
	}
	leases, size := h.node.AllLeases(), len(`{"leases":[]}\n`)
	var text []byte
	for l := range leases {
		if l.IsListedFor(u, h.node.Lease) {
			text = appendLease(text[:0], l)
			size += len(text) + 1
		}
	}
	size += size / 16 // for leases that are granted or renewed meanwhile
	if err := h.memory.reserve(w, r, size); err != nil {
		return err
	}
	body := append(make([]byte, 0, size), `{"leases":[`...)
	for l := range leases {
		if l.IsListedFor(u, h.node.Lease) {
			body = append(appendLease(body, l), ',')
		}
	}
	w.send(http.StatusOK, typeJSON, append(bytes.TrimSuffix(body, []byte(",")), "]}\n"...))
	return nil
}

// appendLease appends the JSON of wireLease(l), without allocating.
func appendLease(b []byte, l node.Lease) []byte {
	b = strconv.AppendUint(append(b, `{"id":"`...), l.ID, 10)
	b = strconv.AppendInt(append(b, `","ttl":`...), int64(l.TTL/time.Second), 10)
	if l.Known {
		b = strconv.AppendInt(append(b, `,"remaining":`...), int64(l.Remaining/time.Second), 10)
	}
	return append(b, '}')
}

func wireLease(l node.Lease) api.Lease {
	lease := api.Lease{ID: formatLease(l.ID), TTL: uint64(l.TTL / time.Second)}
	if l.Known {
		remaining := uint64(l.Remaining / time.Second)
		lease.Remaining = &remaining
	}
	return lease
}

// formatLease formats a lease id for clients: a string, empty for no lease.
func formatLease(id uint64) string {
	if id == 0 {
		return ""
	}
	return strconv.FormatUint(id, 10)
}

func parseLease(s string) (id uint64, err error) {
	if id, err = strconv.ParseUint(s, 10, 64); err != nil || id == 0 {
		return 0, badRequest(api.CodeInvalidLease, "invalid lease id %s: give the id of a granted lease", quote(s))
	}
	return id, nil
}

func postSession(_ *response, _ *http.Request, _ string, _ []byte) (proposal, error) {
	return proposal{command: command.OpenSession(), reply: func(w *response, result fsm.Result) error {
		return w.sendJSON(http.StatusOK, typeJSON, api.Session{ID: strconv.FormatUint(result.ID, 10)})
	}}, nil
}

func deleteSession(_ *response, _ *http.Request, arg string, _ []byte) (proposal, error) {
	id, err := strconv.ParseUint(arg, 10, 64)
	if err != nil || id == 0 {
		return proposal{}, badRequest(api.CodeInvalidSession, "invalid session id %s: give one that POST /sessions returned", quote(arg))
	}
	return proposal{command: command.CloseSession(id), reply: sendWritten}, nil
}
