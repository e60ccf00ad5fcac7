package httpapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/footprint"
	"github.com/forkbikash/keyval/core/internal/rule"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// restorer serves the upload of a backup, and decides on the leader whether it may be restored.
type restorer struct {
	node     Node
	service  *service.Service
	catchUp  func(w *response, r *http.Request) error
	memoryOf func(ctx context.Context, member node.Peer) uint64 // may be nil
	timeout  time.Duration                                      // of a request
	log      *slog.Logger

	// What the leader has found out about the current upload.
	limits lastResult[[]memberMemory] // by the upload's id, for its parts
	sizes  lastResult[measurement]    // by its checksum; measuring can take longer than a request may
	quota  atomic.Pointer[quotaPlan]  // also for a retry
}

// Everything that replaces the state uploads a backup to /restore/{id}. A committed restore cannot be
// refused, and a member that runs out of memory while applying it does so again at every start. So the
// leader checks the size before it proposes the restore.

// parseRestoreID parses the random id that a client chose for a restore.
func parseRestoreID(_ *http.Request, arg string) (uint64, error) {
	id, err := strconv.ParseUint(arg, 10, 64)
	if err != nil || id == 0 {
		return 0, badRequest(api.CodeInvalidParameter, "invalid restore id %s: choose a random positive integer", quote(arg))
	}
	return id, nil
}

// restorePart is the parsed path and query of a part of a backup.
type restorePart struct {
	id, offset uint64
	exact      bool
}

func parseRestorePart(r *http.Request, arg string) (p restorePart, err error) {
	if p.id, err = parseRestoreID(r, arg); err != nil {
		return p, err
	}
	if p.offset, err = strconv.ParseUint(r.URL.Query().Get("offset"), 10, 64); err != nil {
		return p, badRequest(api.CodeInvalidParameter, "offset is missing or not a whole number: give the position of the part in the backup")
	}
	p.exact, err = parseSwitch(r.URL.RawQuery, "exact")
	return p, err
}

// putRestorePart stages a part of a backup in the log.
func (rs *restorer) putRestorePart(_ *response, _ *http.Request, p restorePart, body []byte) (proposal, error) {
	if len(body) == 0 {
		return proposal{}, badRequest(api.CodeUnreadableBody, "the part is empty: to abort a restore, use DELETE")
	}
	c := command.StageBackup(p.id, p.offset, body)
	c.GetStageBackup().Exact = p.exact
	return proposal{command: c, reply: sendWritten, admit: func(ctx context.Context) error {
		if p.offset > rs.node.State().Upload().Size {
			return nil // the state machine rejects a part that leaves a gap
		}
		size := p.offset + uint64(len(body)) // the backup expands to at least as much
		if rs.quotaYieldsTo(size) {
			c.GetStageBackup().Exact = true
		}
		_, err := rs.makeRoom(ctx, rs.limits.get(p.id, func() []memberMemory { return rs.memberMemory(ctx) }), size, size)
		return err
	}}, nil
}

// quotaYieldsTo reports whether an upload of the given size exceeds the quota, but is accepted anyway.
func (rs *restorer) quotaYieldsTo(size uint64) bool {
	return size <= rs.node.State().UploadLimit() && size > rs.node.Status().QuotaBytes
}

// accessRestoreTimeout is the least timeout of a restore that replaces the access rules. That may revoke the
// caller's credential, so a retry could not learn the outcome.
const accessRestoreTimeout = 10 * time.Minute

// postRestore replaces the whole state with the staged backup.
func (rs *restorer) postRestore(w *response, r *http.Request, id uint64, body []byte) (proposal, error) {
	var req api.RestoreRequest
	if err := decodeObject(body, &req, `{"size":1048576}`); err != nil {
		return proposal{}, err
	}
	if req.DryRun {
		return proposal{local: func() error { return rs.dryRunRestore(w, r, req) }}, nil
	}
	if req.ExpandedSize != 0 {
		return proposal{}, badRequest(api.CodeInvalidParameter, "expanded_size is only for a dry run: add dry_run, or omit it")
	}
	c := command.RestoreBackup(id, req.Size, req.Access)
	c.GetRestoreBackup().Exact = req.Exact
	var warnings []string
	timeout := rs.timeout
	if req.Access {
		timeout = max(timeout, accessRestoreTimeout)
		extendWriteDeadline(w, timeout)
	}
	return proposal{
		command: c, timeout: timeout,
		admit: func(ctx context.Context) (err error) {
			warnings, err = rs.admitRestore(ctx, c.GetRestoreBackup())
			return err
		},
		reply: func(w *response, result fsm.Result) error {
			if err := rs.correctQuota(id); err != nil {
				warnings = append(warnings, err.Error())
			}
			if s := rs.node.Status(); s.QuotaBytes != 0 && s.StateBytes > s.QuotaBytes {
				warnings = append(warnings, "the restored data exceeds quota_bytes: it stays, but new keys are refused")
			}
			for _, warning := range warnings {
				rs.log.Warn("restored a backup with a warning", "warning", warning)
			}
			return w.sendJSON(http.StatusOK, typeJSON, api.RestoreResponse{Revision: result.Revision, Warnings: warnings})
		},
	}, nil
}

// deleteRestore discards the staged parts.
func deleteRestore(_ *response, _ *http.Request, id uint64, _ []byte) (proposal, error) {
	return proposal{command: command.StageBackup(id, 0, nil), reply: sendWritten}, nil
}

// admitRestore returns an error unless the leader may propose a restore.
func (rs *restorer) admitRestore(ctx context.Context, c *commandpb.RestoreBackup) (warnings []string, err error) {
	// A new leader may not have applied all parts yet.
	if _, err := rs.service.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable}); err != nil {
		return nil, readFailure(err)
	}
	u := rs.node.State().Upload()
	if c.GetId() == u.Restored { // a retry, which changes nothing
		return nil, nil
	}
	if !u.RestoredBy(c) {
		return nil, refusedCommand(fsm.ErrStaged)
	}
	m := rs.sizes.get(u.Checksum, func() (m measurement) {
		m.backup, m.err = u.Describe()
		return m
	})
	if m.err != nil {
		return nil, refusedCommand(m.err)
	}
	if err := ctx.Err(); err != nil { // without time to ask them, all members would seem silent
		return nil, fmt.Errorf("%w: measuring the backup took too long, but a retry can use the result", node.ErrBusy)
	}
	if !c.GetExact() {
		rs.planQuota(u.ID, m.backup)
	}
	return rs.makeRoom(ctx, rs.memberMemory(ctx), u.Size, m.backup.ExpandedBytes)
}

// dryRunRestore checks the sizes that the client names, so that it need not upload the backup.
func (rs *restorer) dryRunRestore(w *response, r *http.Request, req api.RestoreRequest) error {
	if err := rs.catchUp(w, r); err != nil {
		return err
	}
	s := rs.node.Status()
	if !req.Exact && s.QuotaBytes != 0 && req.Size > s.QuotaBytes && !rs.quotaYieldsTo(req.Size) {
		return refusedCommand(fsm.ErrFull)
	}
	warnings, err := rs.checkMemory(rs.memberMemory(r.Context()), req.Size, max(req.Size, req.ExpandedSize), rs.node.State().HeldBytes())
	if err != nil {
		return err
	}
	leases := 0
	for range rs.node.AllLeases() {
		leases++
	}
	w.from.setWriteHeaders(w.Header(), s.Revision)
	return w.sendJSON(http.StatusOK, typeJSON, api.RestoreResponse{Revision: s.Revision, Leases: &leases, Warnings: warnings})
}

// memberMemory is a member's memory limit, or 0 if that is unknown.
type memberMemory struct {
	id    string
	limit uint64
	// volatile means that it keeps its log and snapshots in memory too, and so holds everything twice.
	volatile bool
}

// memberMemory asks all members for their limits.
func (rs *restorer) memberMemory(ctx context.Context) []memberMemory {
	members := rs.node.Cluster().Members
	all := make([]memberMemory, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		switch all[i].id, all[i].volatile = m.ID, m.LogStore == "inmem"; {
		case m.ID == rs.node.ID():
			all[i].limit = rs.node.Status().MemoryBytes
		case rs.memoryOf != nil:
			asking.Go(func() { all[i].limit = rs.memoryOf(ctx, m.Peer) })
		}
	}
	asking.Wait()
	return all
}

// makeRoom is [restorer.checkMemory] for a restore that is under way. It discards a held history that would
// block it, and that the restore is about to replace anyway.
func (rs *restorer) makeRoom(ctx context.Context, members []memberMemory, size, expanded uint64) (warnings []string, err error) {
	if warnings, err = rs.checkMemory(members, size, expanded, 0); err == nil {
		return warnings, nil
	}
	if warnings, err = rs.checkMemory(members, size, expanded, rs.node.State().HeldBytes()); err != nil {
		return warnings, err
	}
	err = rs.node.DiscardHeld(ctx)
	if errors.Is(err, node.ErrUnknownOutcome) { // the request itself was not proposed
		err = fmt.Errorf("%w: making room for the restore was interrupted", node.ErrBusy)
	}
	return warnings, err
}

// checkMemory returns an error if a member cannot restore a backup of the given sizes, and a warning for
// each member whose limit is unknown. It ignores the given part of the present state.
func (rs *restorer) checkMemory(members []memberMemory, size, expanded, ignored uint64) (warnings []string, err error) {
	state := max(rs.node.State().Footprint(), ignored) - ignored
	for _, m := range members {
		needed, alone, twice := footprint.ForRestore(state, size, expanded), footprint.ForRestore(0, size, expanded), ""
		if m.volatile {
			needed, alone, twice = 2*needed, 2*alone, ", and as much again for its log and snapshots"
		}
		switch {
		case m.limit == 0:
			warnings = append(warnings, fmt.Sprintf("%s did not report its memory limit, so the restore may not fit there: it is unreachable", m.id))
		case needed > m.limit && !rule.Off(rule.RestoreSize):
			remedy := "give the members more memory (a node may use nine tenths of its machine's or container's)"
			if alone <= m.limit {
				remedy += ", or restore into a new cluster"
			}
			return nil, &failure{status: http.StatusUnprocessableEntity, code: api.CodeBackupTooLarge, detail: fmt.Sprintf(
				"the restore needs at least %s of memory, for the present state (%s), the upload (%s) and the new state (%s)%s, but %s is limited to %s; nothing was changed: %s",
				footprint.Format(needed), footprint.Format(state), footprint.Format(size), footprint.Format(expanded), twice, m.id, footprint.Format(m.limit), remedy)}
		}
	}
	return warnings, nil
}

type measurement struct {
	backup fsm.Description
	err    error
}

// lastResult caches the result for one key.
type lastResult[T any] struct {
	mu    sync.Mutex
	key   uint64
	value *T
}

func (l *lastResult[T]) get(key uint64, compute func() T) T {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.value == nil || l.key != key {
		l.key, l.value = key, new(compute())
	}
	return *l.value
}
