package unixsock

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// AppendEntries asks a node to append entries, or to take a heartbeat.
func (t *Transport) AppendEntries(id raft.ServerID, at raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return ask(t, id, at, args, resp, nil)
}

// AppendEntriesPipeline reports that pipelines are not supported.
func (t *Transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// RequestVote asks a node for its vote.
func (t *Transport) RequestVote(id raft.ServerID, at raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return ask(t, id, at, args, resp, nil)
}

// RequestPreVote asks a node whether it would vote. Raft silently skips pre-vote if a
// transport lacks this method.
func (t *Transport) RequestPreVote(id raft.ServerID, at raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return ask(t, id, at, args, resp, nil)
}

// TimeoutNow asks a node to stand for election.
func (t *Transport) TimeoutNow(id raft.ServerID, at raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return ask(t, id, at, args, resp, nil)
}

// InstallSnapshot sends a node the args.Size bytes of a snapshot.
func (t *Transport) InstallSnapshot(id raft.ServerID, at raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return ask(t, id, at, args, resp, data)
}

// ask sends a request to the node id at the given address. data is the snapshot, if any.
func ask[Response any](t *Transport, id raft.ServerID, at raft.ServerAddress, request any, resp *Response, data io.Reader) error {
	raw, err := net.DialTimeout("unix", string(at), patience)
	if err != nil {
		return err
	}
	c, err := t.keep(raw)
	if err != nil {
		return err
	}
	defer t.drop(c)
	if err := t.introduce(c, hello{Cluster: t.cluster, From: t.id, To: string(id), Kind: kindOf(request)}); err != nil {
		return fmt.Errorf("%s: %w", at, err)
	}
	if err := c.enc.Encode(request); err != nil {
		return err
	}
	if s, ok := request.(*raft.InstallSnapshotRequest); ok {
		if _, err := io.CopyN(c, data, s.Size); err != nil {
			return fmt.Errorf("send a snapshot of %d bytes: %w", s.Size, err)
		}
		// The response comes after the restore, so allow a second per MiB.
		c.patience += time.Duration(s.Size>>20) * time.Second
	}
	if err := c.verdict(); err != nil {
		return err
	}
	answer := new(Response) // gob does not overwrite fields that were sent as zero
	if err := c.dec.Decode(answer); err != nil {
		return err
	}
	*resp = *answer
	return nil
}

func (t *Transport) introduce(c *conn, h hello) error {
	if _, err := io.WriteString(c, magic); err != nil {
		return err
	}
	if err := c.enc.Encode(h); err != nil {
		return err
	}
	err := c.verdict()
	if refusal := (*refusal)(nil); errors.As(err, &refusal) {
		t.refused(refusal.why)
	}
	return err
}

// refusal is an error reported by the peer, not by the connection.
type refusal struct{ why string }

func (r *refusal) Error() string { return r.why }

func (c *conn) verdict() error {
	var v verdict
	if err := c.dec.Decode(&v); err != nil {
		return err
	}
	if v.Error != "" {
		return &refusal{v.Error}
	}
	return nil
}
