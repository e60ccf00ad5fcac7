package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/node"
)

func (h *Handler) getStatus(w *response, _ *http.Request, _ string) error {
	s := h.node.Status()
	status := api.Status{
		Node:           api.Node{ID: s.Self.ID, RaftAddr: s.Self.RaftAddr, HTTPAddr: s.Self.HTTPAddr, State: s.State},
		Term:           s.Term,
		CommitIndex:    s.CommitIndex,
		AppliedIndex:   s.AppliedIndex,
		Revision:       s.Revision,
		Keys:           s.Keys,
		Checksum:       formatHex(s.Checksum),
		ClusterID:      s.ClusterID,
		LogStore:       s.LogStore,
		Transport:      s.Transport,
		Version:        h.opts.Version,
		CommandVersion: s.CommandVersion,
		MinVersion:     s.MinVersion,
		MaxFormat:      s.MaxFormat,
		CaughtUp:       s.CaughtUp,
		HistoryTime:    s.HistoryTime.UTC(), //nolint:forbidigo // a calendar time that is shown or recorded, not a timeout
		PurgePending:   s.PurgePending,
		CannotScrub:    s.CannotScrub,
		DivergedFrom:   s.DivergedFrom,
		UptimeSeconds:  int64(h.opts.Now().Sub(h.start) / time.Second),
		Shadow:         h.opts.Shadow(),
		Usage:          h.usage().Redacted(w.caller.MaySeePrefix),
		Archives:       h.Archives(),

		HeartbeatTimeoutMS: s.HeartbeatTimeout.Milliseconds(),
	}
	if s.Checksum == 0 {
		status.Checksum = "" // still being computed
	}
	if s.Leader != nil {
		status.Leader = wirePeer(*s.Leader)
	}
	for _, l := range s.Leaderships {
		status.Leaderships = append(status.Leaderships, api.Leadership{Leader: l.Leader, Term: l.Term, Since: l.Since})
	}
	return w.sendJSON(http.StatusOK, typeJSON, status)
}

// silentMembers returns a warning for each member that the leader has not heard from for a long
// time.
func (h *Handler) silentMembers() (warnings []api.Warning) {
	for _, m := range h.node.Silent() {
		warnings = append(warnings, api.Warning{
			Code: api.WarningSilent, Member: m.ID, RemovedAfterMS: m.RemovedAfter.Milliseconds(),
			Message: fmt.Sprintf("has not answered for %v", h.opts.Now().Sub(m.Since).Round(time.Second)),
			Remedy:  "restart it or, if it is gone for good, remove it with keyval members remove " + m.ID,
		})
	}
	return warnings
}

func sentences(warnings []api.Warning) (all []string) {
	for _, w := range warnings {
		all = append(all, w.String())
	}
	return all
}

// usage returns the node's resource usage, including all warnings for the operator.
func (h *Handler) usage() *api.Usage {
	of, silent := h.opts.Usage(), h.silentMembers()
	if of == nil || len(silent) == 0 {
		return of
	}
	u := *of
	if len(u.WarningDetails) == len(u.Warnings) { // Options.Usage may return only texts
		u.WarningDetails = slices.Concat(u.WarningDetails, silent)
	}
	u.Warnings = slices.Concat(u.Warnings, sentences(silent))
	return &u
}

// formatHex formats checksums and incarnations. They use all 64 bits, and JSON numbers are only
// safe up to 53.
func formatHex(v uint64) string {
	const digits = "0123456789abcdef"
	var b [16]byte
	for i := range b {
		b[len(b)-1-i] = digits[v>>(4*i)&15]
	}
	return string(b[:])
}

const pathChecksums = "/checksums"

// getChecksums returns the checksums that other nodes compare their state with.
func (h *Handler) getChecksums(w *response, _ *http.Request, _ string) error {
	s := h.node.Status()
	sums := api.Checksums{NodeID: s.Self.ID, ClusterID: s.ClusterID, CommandVersion: s.CommandVersion, Checksums: map[uint64]string{}}
	for index, sum := range h.node.Checksums() {
		sums.Checksums[index] = formatHex(sum)
	}
	return w.sendJSON(http.StatusOK, typeJSON, sums)
}

// leaderViewTimeout bounds how long GET /cluster waits for the leader's view before it falls back
// to this node's.
const leaderViewTimeout = time.Second

// getCluster returns the leader's view of the cluster, the only one with last contact times. It
// falls back to this node's view.
func (h *Handler) getCluster(w *response, r *http.Request, _ string) error {
	leader, known := h.node.Leader()
	if known && leader.ID != h.node.ID() && leader.HTTPAddr != "" {
		ctx, cancel := w.withTimeout(r, leaderViewTimeout)
		defer cancel()
		result, err := w.caller.Forward(ctx, leader, mux.Operation{Method: r.Method, Target: r.URL.RequestURI()})
		if err == nil && result.Status == http.StatusOK {
			w.relayResponse(leader, result)
			return nil
		}
		h.opts.Logger.Debug("the leader did not return the cluster status; using the local view", "leader", leader.ID, "error", err)
	}
	return w.sendJSON(http.StatusOK, typeJSON, h.cluster(r))
}

func (h *Handler) cluster(r *http.Request) api.Cluster {
	c := h.node.Cluster()
	now := h.opts.Now()
	resp := api.Cluster{
		ClusterID: c.ClusterID, Term: c.Term, Leader: c.Leader, Members: make([]api.Member, 0, len(c.Members)), HTTPS: h.servesHTTPS(r),
		WarningDetails: h.silentMembers(),
	}
	for _, m := range c.Members {
		member := api.Member{
			ID: m.ID, RaftAddr: m.RaftAddr, HTTPAddr: m.HTTPAddr,
			Role: string(m.Role), Joining: m.Joining, Drained: m.Drained, LogStore: m.LogStore, Transport: m.Transport,
		}
		if m.Behind != "" {
			resp.WarningDetails = append(resp.WarningDetails, api.Warning{
				Code: api.WarningBehind, Member: m.ID, Snapshot: m.ReceivesSnapshot, Message: m.Behind, Remedy: m.BehindRemedy,
			})
		}
		if m.Incarnation != 0 {
			member.Incarnation = formatHex(m.Incarnation)
		}
		if !m.LastContact.IsZero() {
			ms := max(0, now.Sub(m.LastContact).Milliseconds())
			if m.Role == node.RoleLeader {
				ms = 0
			}
			member.LastContactMS = &ms
		}
		resp.Members = append(resp.Members, member)
	}
	for _, a := range c.Announced {
		if age := now.Sub(a.Time); age >= oldAnnouncement {
			resp.WarningDetails = append(resp.WarningDetails, api.Warning{
				Code:    api.WarningAnnounced,
				Message: fmt.Sprintf("member %x at %s was announced %v ago and has not joined", a.ID, strings.Join(a.PeerURLs, ","), age.Round(time.Minute)),
				Remedy:  fmt.Sprintf("start it, or remove it with etcdctl member remove %x", a.ID),
			})
		}
	}
	resp.Warnings = sentences(resp.WarningDetails)
	return resp
}

// oldAnnouncement is longer than an installer takes to start a member that it has announced.
const oldAnnouncement = 10 * time.Minute

// joinTimeout bounds a join, which may wait for a snapshot to be sent.
const joinTimeout = time.Minute

// postJoin admits a node.
func (h *Handler) postJoin(w *response, _ *http.Request, _ string, body []byte) (proposal, error) {
	request, err := decodeJoin(body)
	if err != nil {
		return proposal{}, err
	}
	extendWriteDeadline(w, joinTimeout)
	return proposal{
		timeout: joinTimeout,
		run: func(ctx context.Context) error {
			done, err := h.service.MayJoin()
			if err != nil {
				return err
			}
			defer done()
			result, err := h.node.Join(ctx, request)
			if err != nil {
				return err
			}
			resp := api.JoinResponse{ClusterID: result.ClusterID, ID: request.ID, Role: string(result.Role)}
			if leader, known := h.node.Leader(); known {
				resp.Leader = wirePeer(leader)
			}
			status := http.StatusOK
			if request.Announce && result.Role == node.RoleNonvoter {
				status = http.StatusAccepted
			}
			return w.sendJSON(status, typeJSON, resp)
		},
	}, nil
}

// deleteMember removes a member.
func (h *Handler) deleteMember(w *response, r *http.Request, id string, _ []byte) (proposal, error) {
	force, err := parseSwitch(r.URL.RawQuery, "force")
	if err != nil {
		return proposal{}, err
	}
	return proposal{
		run: func(ctx context.Context) error {
			if err := h.node.Remove(ctx, id, force); err != nil {
				return err
			}
			return w.sendJSON(http.StatusOK, typeJSON, api.RemoveResponse{ID: id})
		},
	}, nil
}

// parseSwitch parses a boolean parameter of a query that is known to be well-formed.
func parseSwitch(query, name string) (on bool, err error) {
	values, _ := url.ParseQuery(query)
	for i, v := range values[name] {
		parsed, err := strconv.ParseBool(v)
		if err != nil || i > 0 {
			return false, badRequest(api.CodeInvalidParameter, "%s must be true or false, and given only once", name)
		}
		on = parsed
	}
	return on, nil
}

// decodeJoin decodes the body of POST /join. It refuses unknown fields, because the joining node
// would be asking for something that it does not get.
func decodeJoin(body []byte) (node.JoinRequest, error) {
	var j api.JoinRequest
	if len(bytes.TrimSpace(body)) == 0 {
		return node.JoinRequest{}, badRequest(api.CodeMalformedJSON, "the body is empty: %s", joinExample)
	}
	if err := checkJSON(body); err != nil {
		return node.JoinRequest{}, err
	}
	if err := api.UnmarshalRequest(body, &j); err != nil {
		return node.JoinRequest{}, joinSyntax(err)
	}
	if err := checkJoin(j); err != nil {
		return node.JoinRequest{}, err
	}
	r := node.JoinRequest{
		ID: j.ID, RaftAddr: j.Addr, HTTPAddr: j.HTTPAddr,
		ClusterID: j.ClusterID, LogStore: j.LogStore, Transport: j.Transport,
		CommandVersion: j.CommandVersion, Announce: j.Announce, EncryptionChange: j.EncryptionChange, Nonvoter: j.Nonvoter,
		PeerURLs: j.PeerURLs, ClientURLs: j.ClientURLs,
	}
	if j.EtcdID != "" {
		id, err := strconv.ParseUint(j.EtcdID, 16, 64)
		if err != nil {
			return node.JoinRequest{}, invalidJoin("etcd_id is not a hexadecimal number of 64 bits")
		}
		r.EtcdID = id
	}
	if j.Incarnation != "" {
		incarnation, err := strconv.ParseUint(j.Incarnation, 16, 64)
		if err != nil {
			return node.JoinRequest{}, invalidJoin("incarnation is not a hexadecimal number of 64 bits")
		}
		r.Incarnation = incarnation
	}
	return r, nil
}

const joinExample = `send a JSON object such as {"id":"node1","addr":"localhost:12001"}`

func joinSyntax(err error) error {
	var wrongType *json.UnmarshalTypeError
	switch {
	case errors.As(err, &wrongType):
		return badRequest(api.CodeInvalidType, "%s cannot be a JSON %s: %s", cmp.Or(wrongType.Field, "the body"), wrongType.Value, joinExample)
	case strings.Contains(err.Error(), "unknown field"):
		return badRequest(api.CodeUnknownField, "%s: this version does not support it; is this node older than the joining node?", strings.TrimPrefix(err.Error(), "json: "))
	}
	return badRequest(api.CodeMalformedJSON, "the body is not JSON (%v): %s", err, joinExample)
}

func checkJoin(j api.JoinRequest) error {
	for _, f := range []struct {
		name, value string
		required    bool
	}{
		{"id", j.ID, true},
		{"addr", j.Addr, true},
		{"http_addr", j.HTTPAddr, false},
		{"cluster_id", j.ClusterID, false},
		{"incarnation", j.Incarnation, false},
		{"log_store", j.LogStore, false},
		{"transport", j.Transport, false},
	} {
		switch {
		case f.value == "" && f.required:
			return invalidJoin("%s is missing: a join needs id and addr, the node's Raft address", f.name)
		case len(f.value) > node.MaxName:
			return invalidJoin("%s has %d bytes: the limit is %d", f.name, len(f.value), node.MaxName)
		case strings.ContainsFunc(f.value, unicode.IsControl) || strings.TrimSpace(f.value) != f.value:
			// Ids and addresses go into headers, logs and command lines.
			return invalidJoin("%s has control characters or surrounding whitespace", f.name)
		}
	}
	if strings.ContainsFunc(j.PeerURLs+j.ClientURLs, func(r rune) bool { return unicode.IsControl(r) || unicode.IsSpace(r) }) {
		return invalidJoin("peer_urls or client_urls has control characters or whitespace")
	}
	if err := CheckID(j.ID); err != nil {
		return invalidJoin("the id %s: %v", quote(j.ID), err)
	}
	for _, addr := range []string{j.Addr, j.HTTPAddr} {
		if at, err := netip.ParseAddrPort(addr); err == nil && at.Addr().Zone() != "" {
			return invalidJoin("%s has an IPv6 zone, which names an interface of one machine: give an address that needs no zone, or a host name", quote(addr))
		}
	}
	if j.HTTPAddr == "" {
		return nil
	}
	host, port, err := net.SplitHostPort(j.HTTPAddr)
	if n, perr := strconv.ParseUint(port, 10, 16); err != nil || host == "" || perr != nil || n == 0 || strings.ContainsAny(host, "/?#@% ") {
		return invalidJoin("http_addr %s is not an address that others can reach: give HOST:PORT", quote(j.HTTPAddr))
	}
	return nil
}

func invalidJoin(format string, a ...any) error {
	return badRequest(api.RefusedInvalid, "%s", fmt.Sprintf(format, a...))
}

// CheckID checks that a node id is safe to use in a URL, a shell word and a file name. It applies
// both when a node starts and when it joins.
func CheckID(id string) error {
	allowed := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("._:-", r)
	}
	switch {
	case id == "" || len(id) > 128:
		return errors.New("an id must have 1 to 128 characters")
	case strings.ContainsFunc(id, func(r rune) bool { return !allowed(r) }):
		return errors.New("an id may contain only letters, digits and . _ : -")
	case id[0] == '-':
		return errors.New("an id must not begin with a dash")
	case strings.Trim(id, ".") == "":
		return errors.New("an id must not consist only of dots")
	}
	return nil
}

// patchMember changes a member's role.
func (h *Handler) patchMember(w *response, r *http.Request, id string, body []byte) (proposal, error) {
	var req api.MemberChange
	if err := decodeObject(body, &req, `{"drained":true} or {"votes":false}`); err != nil {
		return proposal{}, err
	}
	if (req.Drained == nil) == (req.Votes == nil) {
		return proposal{}, badRequest(api.CodeMissingField, `exactly one of drained and votes is required: send a JSON object such as {"drained":true} or {"votes":false}`)
	}
	return proposal{
		run: func(ctx context.Context) error {
			var err error
			if req.Drained != nil {
				err = h.node.SetDrained(ctx, id, *req.Drained)
			} else {
				err = h.node.SetVoting(ctx, id, *req.Votes)
			}
			if err != nil {
				return err
			}
			return w.sendJSON(http.StatusOK, typeJSON, h.member(r, id))
		},
	}, nil
}

// member returns a member as GET /cluster shows it.
func (h *Handler) member(r *http.Request, id string) api.Member {
	for _, m := range h.cluster(r).Members {
		if m.ID == id {
			return m
		}
	}
	return api.Member{ID: id} // removed meanwhile
}

// postLeader transfers leadership.
func (h *Handler) postLeader(w *response, _ *http.Request, _ string, body []byte) (proposal, error) {
	var req api.LeadRequest
	if err := decodeObject(body, &req, `{"id":"node1"}, or {} for any other`); err != nil {
		return proposal{}, err
	}
	return proposal{
		run: func(ctx context.Context) error {
			leader, err := h.node.MoveLeadership(ctx, req.ID)
			if err != nil {
				return err
			}
			return w.sendJSON(http.StatusOK, typeJSON, api.LeadRequest{ID: leader})
		},
	}, nil
}
