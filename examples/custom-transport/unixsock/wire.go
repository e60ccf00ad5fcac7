package unixsock

import (
	"bufio"
	"encoding/gob"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// magic is what a caller sends first. A client that sends anything else is disconnected
// before any decoding. The number is the version of the protocol.
const magic = "keyval-example-unixsock 1\n"

type hello struct {
	Cluster, From string // the caller's; may be empty
	To            string // the node that it wants; may be empty
	Kind          string // of what it will ask
}

// verdict is empty on success.
type verdict struct{ Error string }

func kindOf(request any) string { return fmt.Sprintf("%T", request) }

// newRequest returns an empty request of a kind, or nil if there is none.
func newRequest(kind string) any {
	for _, r := range []any{
		new(raft.AppendEntriesRequest), new(raft.RequestVoteRequest), new(raft.RequestPreVoteRequest),
		new(raft.TimeoutNowRequest), new(raft.InstallSnapshotRequest),
	} {
		if kindOf(r) == kind {
			return r
		}
	}
	return nil
}

// patience is how long the other end of a connection may be silent.
const patience = 10 * time.Second

// conn is a connection that ends when the other end is silent for too long.
type conn struct {
	net.Conn
	patience time.Duration
	in       *bufio.Reader // all is read through it, since dec reads ahead
	enc      *gob.Encoder
	dec      *gob.Decoder
}

func newConn(raw net.Conn) *conn {
	c := &conn{Conn: raw, patience: patience}
	c.in = bufio.NewReader(c)
	c.enc, c.dec = gob.NewEncoder(c), gob.NewDecoder(c.in)
	return c
}

func (c *conn) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.patience)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

func (c *conn) Write(p []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(c.patience)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}
