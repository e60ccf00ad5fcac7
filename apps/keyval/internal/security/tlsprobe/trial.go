package tlsprobe

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// A trial opens a receiver and a sender, and sends requests.
type trial struct {
	Probe
	layout   layout
	patience time.Duration

	switched                   bool // the instances are opened in plain text, used, and switched to TLS
	relayed                    bool // requests of each kind go through a relay
	plainSender, plainReceiver bool // that instance never gets TLS
	exportable                 bool // the private keys can be copied, and so cannot be watched
	strangerSender             bool // the sender's certificate is of another CA
}

// An observation is what happened in a trial.
type observation struct {
	serverSigned, clientSigned bool // a handshake
	delivered                  bool // the receiver got a request
	readable                   bool // the relay could read a request or a response
	tlsRecords                 bool // the relay saw TLS
}

// An instance is an open transport.
type instance struct {
	rafttransport.Transport
	id   raft.ServerID
	addr string      // at which this machine reaches it
	tls  *tls.Config // nil for plain text
}

// run returns what it observed, and why the trial ended early, if it did.
func (t trial) run() (seen observation, err error) {
	certs, err := newIssuer(t.Config.TLS, t.Hosts)
	if err != nil {
		return seen, err
	}
	certs.exportable = t.exportable
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel() // after the instances are closed, which may wait for responses
	x := &exchange{word: []byte(rand.Text())}
	defer func() {
		seen.serverSigned, seen.clientSigned, seen.delivered = certs.serverSigned.Load(), certs.clientSigned.Load(), x.delivered.Load()
	}()

	// A cluster of their own keeps the node's peers out.
	t.Config.ClusterID = rand.Text()
	receiver, err := t.open(certs, t.Config.ID, t.layout.placeReceiver, t.plainReceiver)
	if err != nil {
		return seen, err
	}
	defer receiver.Close() //nolint:errcheck // the observation is complete
	x.serve(ctx, receiver)
	// A transport that ignores Bind may not survive being opened twice.
	if t.layout.temporary && !t.layout.form.inUse(receiver.addr) {
		return seen, errUnsuitable
	}
	sender := receiver
	if !t.layout.single {
		if sender, err = t.open(certs, "check-"+rand.Text(), t.layout.placeSender, t.plainSender); err != nil {
			return seen, err
		}
		defer sender.Close() //nolint:errcheck // as above
		x.serve(ctx, sender)
	}
	x.from, x.to, x.at = sender, receiver.id, raft.ServerAddress(receiver.addr)
	if t.relayed {
		r, err := startRelay(t.layout.form, receiver.addr, x.word)
		if err != nil {
			return seen, err
		}
		defer func() {
			r.stop()
			seen.readable, seen.tlsRecords = r.found.Load(), r.tls.Load()
		}()
		x.at = raft.ServerAddress(r.addr)
	}
	return seen, within(t.patience, func() error { return t.send(x, sender, receiver) })
}

func (t trial) open(certs *issuer, id string, place func(*rafttransport.Config) error, plain bool) (*instance, error) {
	c := t.Config
	c.ID, c.TLS, c.Peers, c.Logger = id, nil, nil, slog.New(slog.DiscardHandler)
	err := place(&c)
	if err != nil {
		return nil, err
	}
	in := &instance{id: raft.ServerID(id), addr: cmp.Or(c.Advertise, c.Bind)}
	switch node := (nodecert.Node{Cluster: c.ClusterID, ID: id}); {
	case plain:
	case t.strangerSender && id != t.Config.ID:
		in.tls, err = certs.stranger(node)
	default:
		in.tls, err = certs.config(node, certs.ca)
	}
	if err != nil {
		return nil, err
	}
	if !t.switched {
		c.TLS = in.tls
	}
	err = recovered(func() (err error) {
		in.Transport, err = t.Open(c)
		return err
	})
	return in, err
}

func (t trial) send(x *exchange, sender, receiver *instance) error {
	if t.switched {
		// This may leave a connection in plain text, which the switch has to replace.
		_ = x.appendEntries(nil) // a single instance may refuse itself
		if err := switchToTLS(sender, receiver); err != nil {
			return err
		}
	}
	err := x.appendEntries(x.word)
	// A transport may listen only a moment after it is opened, or first try a closed connection.
	for tries := 0; err != nil && !x.delivered.Load() && !t.plainSender && !t.plainReceiver && tries < 3; tries++ {
		time.Sleep(20 * time.Millisecond << tries)
		err = x.appendEntries(x.word)
	}
	if err != nil || !t.relayed {
		return err
	}
	// These may use connections of their own.
	return errors.Join(x.installSnapshot(), x.pipeline())
}

// switchToTLS takes the instances through each step together, as a cluster does.
func switchToTLS(all ...*instance) error {
	for step := range steps(nil) {
		for _, in := range all {
			if in.tls == nil {
				continue
			}
			s, ok := in.Transport.(rafttransport.Switchable)
			if !ok {
				return errors.New("it has no method SetEncryption")
			}
			if err := s.SetEncryption(steps(in.tls)[step]); err != nil {
				return err
			}
		}
	}
	return nil
}

// within returns the error of f, or gives up after d. Closing the transport then ends f.
func within(d time.Duration, f func() error) error {
	done := make(chan error, 1)
	go func() { done <- recovered(f) }()
	select {
	case err := <-done:
		return err
	case <-time.After(d):
		return fmt.Errorf("no response within %v", d)
	}
}

// recovered turns a panic of f into an error. A transport may not expect the settings of a trial,
// such as a nil TLS.
func recovered(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return f()
}

// An exchange sends and answers the requests of a trial. They have no term, so Raft would reject
// them.
type exchange struct {
	word      []byte // in each request and response
	delivered atomic.Bool

	from *instance
	to   raft.ServerID
	at   raft.ServerAddress
}

// serve answers the requests that reach in, until ctx is done.
func (x *exchange) serve(ctx context.Context, in *instance) {
	in.SetHeartbeatHandler(x.answer)
	requests := in.Consumer()
	go func() {
		for {
			select {
			case rpc, open := <-requests:
				if !open {
					return
				}
				x.answer(rpc)
			case <-ctx.Done():
				return
			}
		}
	}()
}

func (x *exchange) answer(rpc raft.RPC) {
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: x.word}
	switch r := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if r.Term != 0 || len(r.Entries) != 1 {
			break
		}
		if bytes.Equal(r.Entries[0].Data, x.word) {
			x.delivered.Store(true)
		} else {
			header.ID = nil // the instances have not switched to TLS yet
		}
		rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header}, nil)
		return
	case *raft.InstallSnapshotRequest:
		if r.Term != 0 {
			break
		}
		_, err := io.CopyN(io.Discard, rpc.Reader, r.Size)
		rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: header}, err)
		return
	}
	rpc.Respond(nil, errors.New("this node has not started yet")) // to one of its peers
}

func (x *exchange) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(x.from.id), Addr: x.from.EncodePeer(x.from.id, x.from.LocalAddr())}
}

func (x *exchange) request(data []byte) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: x.header(), Entries: []*raft.Log{{Index: 1, Data: data}}}
}

func (x *exchange) appendEntries(data []byte) error {
	return x.from.AppendEntries(x.to, x.at, x.request(data), new(raft.AppendEntriesResponse))
}

func (x *exchange) installSnapshot() error {
	// The request has the word too, because a receiver may hang up before the data is sent.
	request := &raft.InstallSnapshotRequest{RPCHeader: x.header(), SnapshotVersion: raft.SnapshotVersionMax, Configuration: x.word, Size: int64(len(x.word))}
	return x.from.InstallSnapshot(x.to, x.at, request, new(raft.InstallSnapshotResponse), bytes.NewReader(x.word))
}

func (x *exchange) pipeline() error {
	p, err := x.from.AppendEntriesPipeline(x.to, x.at)
	if err != nil {
		return err
	}
	defer p.Close() //nolint:errcheck // the exchange is complete
	if _, err := p.AppendEntries(x.request(x.word), new(raft.AppendEntriesResponse)); err != nil {
		return err
	}
	select {
	case <-p.Consumer():
	case <-time.After(patience):
	}
	return nil
}
