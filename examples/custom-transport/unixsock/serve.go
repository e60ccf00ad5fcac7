package unixsock

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// SetHeartbeatHandler sets f to handle heartbeats, which must not wait for Raft's other
// work, such as a write to a slow disk.
func (t *Transport) SetHeartbeatHandler(f func(raft.RPC)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.heartbeat = f
}

// accept never waits for a caller.
func (t *Transport) accept() {
	for {
		raw, err := t.listener.Accept()
		if err != nil {
			select {
			case <-t.closing:
				return
			case <-time.After(100 * time.Millisecond): // out of file descriptors, perhaps
				continue
			}
		}
		c, err := t.keep(raw)
		if err != nil {
			return
		}
		t.work.Go(func() {
			defer t.drop(c)
			if err := t.serve(c); err != nil {
				t.log.Debug("a request was not answered", "error", err)
			}
		})
	}
}

// serve answers the one request of a connection.
func (t *Transport) serve(c *conn) error {
	first := make([]byte, len(magic))
	if _, err := io.ReadFull(c.in, first); err != nil {
		return err
	}
	if string(first) != magic {
		return fmt.Errorf("peer speaks another protocol: it began with %q", first)
	}
	var h hello
	if err := c.dec.Decode(&h); err != nil {
		return err
	}
	request := newRequest(h.Kind)
	why := t.objection(h)
	if why == "" && request == nil {
		why = "unknown kind of request: " + h.Kind
	}
	if why != "" {
		t.refused(why)
		return c.enc.Encode(verdict{why})
	}
	if err := c.enc.Encode(verdict{}); err != nil {
		return err
	}
	if err := c.dec.Decode(request); err != nil {
		return err
	}
	answer := t.process(c, request)
	if answer.Error != nil {
		return c.enc.Encode(verdict{answer.Error.Error()})
	}
	return errors.Join(c.enc.Encode(verdict{}), c.enc.Encode(answer.Response))
}

// objection returns the reason to refuse the caller, if any. The address may have
// belonged to another node, and a response from the wrong node is harmful: one disk could
// count as two.
func (t *Transport) objection(h hello) string {
	switch {
	case h.Cluster != "" && t.cluster != "" && h.Cluster != t.cluster:
		return fmt.Sprintf("node %s is of cluster %s, and node %s of cluster %s", h.From, h.Cluster, t.id, t.cluster)
	case h.To != "" && t.id != "" && h.To != t.id:
		return fmt.Sprintf("node %s looks for node %s where node %s is", h.From, h.To, t.id)
	}
	return ""
}

// process hands a request to Raft and returns its answer.
func (t *Transport) process(c *conn, request any) raft.RPCResponse {
	answers := make(chan raft.RPCResponse, 1) // so that Raft never waits for us
	rpc := raft.RPC{Command: request, RespChan: answers}
	if s, ok := request.(*raft.InstallSnapshotRequest); ok {
		rpc.Reader = io.LimitReader(c.in, s.Size)
	}
	t.mu.Lock()
	heartbeat := t.heartbeat
	t.mu.Unlock()
	if heartbeat != nil && isHeartbeat(request) {
		heartbeat(rpc)
	} else {
		select {
		case t.consumer <- rpc:
		case <-t.closing:
			return raft.RPCResponse{Error: raft.ErrTransportShutdown}
		}
	}
	select {
	case a := <-answers:
		return a
	case <-t.closing:
		return raft.RPCResponse{Error: raft.ErrTransportShutdown}
	}
}

// isHeartbeat is the test of hashicorp/raft's own transport: there is a leader, and
// nothing to compare, append or commit.
func isHeartbeat(request any) bool {
	a, ok := request.(*raft.AppendEntriesRequest)
	return ok && a.Term != 0 && len(a.Addr)+len(a.Leader) > 0 && //nolint:staticcheck // older nodes send only Leader
		a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}
