package raftguard

import (
	"errors"
	"io"
)

// receivedSnapshot verifies a snapshot that another node sends. hashicorp/raft stores it as the
// newest snapshot before restoring it (installSnapshot in its raft.go), so one that was damaged in
// transit would keep the node from starting again. A damaged snapshot therefore ends in a read
// error, which makes Raft discard it.
//
// This file can be deleted when installSnapshot drops a snapshot that it cannot restore.
type receivedSnapshot struct {
	io.Reader
	verify  func(io.Reader) error
	check   *io.PipeWriter // nil before the first read, and when the verdict is known
	verdict chan error
	damaged error
}

// Read passes the stream through and verifies it concurrently. It reads to the end even if the
// snapshot is damaged, so that the rest is not mistaken for a request.
func (r *receivedSnapshot) Read(p []byte) (int, error) {
	if r.verdict == nil {
		r.begin()
	}
	n, err := r.Reader.Read(p)
	if r.check != nil {
		if _, over := r.check.Write(p[:n]); over != nil || err != nil {
			_ = r.check.Close() // never fails
			r.check, r.damaged = nil, <-r.verdict
		}
	}
	if errors.Is(err, io.EOF) && r.damaged != nil {
		err = r.damaged
	}
	return n, err
}

func (r *receivedSnapshot) begin() {
	copied, check := io.Pipe()
	r.check, r.verdict = check, make(chan error, 1)
	go func() {
		err := r.verify(copied)
		r.verdict <- err
		_ = copied.CloseWithError(errors.Join(err, io.ErrClosedPipe)) // never fails
	}()
}
