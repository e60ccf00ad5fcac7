package tcp

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/internal/peering"
)

// Consumer implements raft.Transport.
func (n *network) Consumer() <-chan raft.RPC { return n.requests }

// SetHeartbeatHandler implements raft.Transport.
func (n *network) SetHeartbeatHandler(handle func(raft.RPC)) { n.heartbeats.Store(&handle) }

// WatchPeers implements rafttransport.PeerWatcher.
func (n *network) WatchPeers(lost func(raft.ServerID)) { n.layer.present.Watch(lost) }

// errNoticeRefused ends a connection. That is how the sender of a notice learns of a refusal.
var errNoticeRefused = errors.New("a notice was refused")

// serve handles the requests of an accepted connection, one at a time, and then closes it.
func (n *network) serve(c *conn) {
	defer c.Close() //nolint:errcheck // nothing is left to send
	carrier, err := n.layer.awaitFirstRequest(c)
	if err != nil {
		return
	}
	reports, limits := &reporter{w: carrier}, n.layer.settings
	in := &incoming{Conn: carrier, requests: requests{limit: limits.message}, readTimeout: limits.timeout, reporter: reports}
	err = n.handleAll(newStream(in, in, bufferSize, responseBuffer, limits.message), reports)
	if checked, ok := carrier.(*checkedConn); ok && checked.damaged.Load() {
		return // it has logged that
	}
	if !isExpected(err) && n.layer.ctx.Err() == nil {
		n.log.Error("failed to serve a peer's request", "peer", c.RemoteAddr().String(), "error", err)
	}
}

// isExpected reports whether err only says that one end has closed the connection. A peer resets it if
// it leaves responses unread, as it does after a damaged one.
func isExpected(err error) bool {
	closed := []error{io.EOF, net.ErrClosed, io.ErrClosedPipe, syscall.ECONNRESET, syscall.EPIPE, errNoticeRefused}
	return slices.ContainsFunc(closed, func(target error) bool { return errors.Is(err, target) })
}

func (n *network) handleAll(s *stream, reports *reporter) error {
	responses, noticed := make(chan raft.RPCResponse, 1), false
	for {
		kind, err := s.in.ReadByte()
		if err != nil {
			return err
		}
		kind &^= withReports
		// Waiting for the outcome of a notice only now saves a wakeup.
		if noticed {
			if err := n.checkNotice(responses); err != nil {
				return err
			}
		}
		rpc, err := readRPC(s, kind)
		if err != nil {
			return err
		}
		responses = make(chan raft.RPCResponse, 1)
		rpc.RespChan = responses
		if err := n.deliver(rpc); err != nil {
			return err
		}
		if noticed = kind == notice; noticed {
			continue
		}
		response, err := n.await(responses)
		if err == nil {
			err = reports.before(func() error { return s.writeResponse(response) })
		}
		if err != nil {
			return err
		}
	}
}

func readRPC(s *stream, kind byte) (rpc raft.RPC, err error) {
	switch kind {
	case appendEntries, notice:
		rpc.Command = new(raft.AppendEntriesRequest)
	case requestVote:
		rpc.Command = new(raft.RequestVoteRequest)
	case requestPreVote:
		rpc.Command = new(raft.RequestPreVoteRequest)
	case timeoutNow:
		rpc.Command = new(raft.TimeoutNowRequest)
	case installSnapshot:
		rpc.Command = new(raft.InstallSnapshotRequest)
	default:
		return rpc, fmt.Errorf("the request has the unknown kind %d", kind)
	}
	if err := s.readRequest(rpc.Command); err != nil {
		return rpc, fmt.Errorf("read a request: %w", err)
	}
	if snapshot, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
		rpc.Reader = io.LimitReader(s.in, snapshot.Size)
	}
	return rpc, nil
}

// deliver passes a request to Raft. A heartbeat bypasses the queue, which a slow disk may block.
func (n *network) deliver(rpc raft.RPC) error {
	if handle := n.heartbeats.Load(); handle != nil && *handle != nil && peering.IsHeartbeat(rpc.Command) {
		(*handle)(rpc)
		return nil
	}
	select {
	case n.requests <- rpc:
		return nil
	case <-n.layer.ctx.Done():
		return raft.ErrTransportShutdown
	}
}

func (n *network) await(responses <-chan raft.RPCResponse) (raft.RPCResponse, error) {
	select {
	case r := <-responses:
		return r, nil
	case <-n.layer.ctx.Done():
		return raft.RPCResponse{}, raft.ErrTransportShutdown
	}
}

// checkNotice returns an error unless Raft has accepted a notice.
func (n *network) checkNotice(responses <-chan raft.RPCResponse) error {
	r, err := n.await(responses)
	if err != nil {
		return err
	}
	if appended, _ := r.Response.(*raft.AppendEntriesResponse); r.Error != nil || appended == nil || !appended.Success {
		return errNoticeRefused
	}
	return nil
}
