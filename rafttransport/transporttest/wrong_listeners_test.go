package transporttest

import (
	"net"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

// wrongListeners break the rules about untrusted peers.
var wrongListeners = map[string]wrong{
	"strangers": listening(func(t *twisted, c net.Conn) { // treats any bytes as a request
		answer := make(chan raft.RPCResponse, 1)
		select {
		case t.consumer <- raft.RPC{Command: new(raft.RequestVoteRequest), RespChan: answer}:
		case <-t.ctx.Done():
		}
		c.Close()
	}),
	"stranger-silent": listening(func(t *twisted, c net.Conn) {
		<-t.ctx.Done()
		c.Close()
	}),
	"listener-silent": twist(func(t *twisted) {
		t.send = func(c call) error {
			peer, err := net.Dial("tcp", string(c.addr))
			if err != nil {
				return c.send()
			}
			defer peer.Close()
			t.work.Go(func() {
				<-t.ctx.Done()
				peer.Close()
			})
			_, err = peer.Read(make([]byte, 1))
			return err
		}
	}),
}

// listening makes an in-memory transport also listen on its real address, and passes each incoming
// connection to meet.
func listening(meet func(*twisted, net.Conn)) wrong {
	// Its deadline must not pass on a busy machine.
	patient := func(c *rafttransport.Config) { c.Arg = "timeout=1m" }
	return configured(patient, func(t *twisted) {
		t.receive = func(*raft.RPC) {}
		l, err := net.Listen("tcp", t.config.Bind)
		if err != nil {
			t.send = func(call) error { return err }
			return
		}
		t.work.Go(func() {
			<-t.ctx.Done()
			l.Close()
		})
		t.work.Go(func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				t.work.Go(func() { meet(t, c) })
			}
		})
	})
}

func hangUp(_ *twisted, c net.Conn) { c.Close() }
