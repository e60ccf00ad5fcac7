package raftguard

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// unanswered is a transport whose vote requests block until it is closed.
type unanswered struct {
	*raft.InmemTransport
	closed chan struct{}
	once   *sync.Once
}

func (u unanswered) RequestPreVote(raft.ServerID, raft.ServerAddress, *raft.RequestPreVoteRequest, *raft.RequestPreVoteResponse) error {
	<-u.closed
	return errors.New("the transport is closed")
}

func (u unanswered) Close() error {
	u.once.Do(func() { close(u.closed) })
	return u.InmemTransport.Close()
}

// This node shuts down while another is paused.
func TestShutdownWhileAnotherIsPaused(t *testing.T) {
	fault(t, func(l *lab) bool {
		wire := unanswered{closed: make(chan struct{}), once: new(sync.Once)}
		n := l.start("node", setup{wire: func(t *raft.InmemTransport) raft.Transport {
			wire.InmemTransport = t
			return wire
		}}, "node", "a")
		time.Sleep(5 * time.Second) // let it request votes
		stopped := make(chan error, 1)
		go func() { stopped <- n.stop() }()
		select {
		case err := <-stopped:
			if err != nil {
				l.Error(err)
			}
			return false
		case <-time.After(time.Minute):
			if err := wire.Close(); err != nil {
				l.Error(err)
			}
			if err := <-stopped; err != nil {
				l.Error(err)
			}
			return true
		}
	})
}
