package transporttest

import (
	"cmp"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// wrongCalls break the rules about requests and their answers.
var wrongCalls = map[string]wrong{
	"pre-vote": func(n *memtransport.Network) rafttransport.Opener {
		return func(c rafttransport.Config) (rafttransport.Transport, error) {
			t, err := n.Open(c)
			return struct{ rafttransport.Transport }{t}, err
		}
	},
	"error": sends(func(_ *twisted, c call) error {
		if err := c.send(); err != nil {
			return errWrong
		}
		return nil
	}),
	"error-text": sends(func(_ *twisted, c call) error {
		err := c.send()
		if _, preVote := c.req.(*raft.RequestPreVoteRequest); err != nil && !preVote {
			return errWrong
		}
		return err
	}),
	"together": twist(func(t *twisted) { // gives a caller the term of a more recent one
		var newest atomic.Pointer[raft.RequestVoteRequest]
		t.send = func(c call) error {
			vote, ok := c.req.(*raft.RequestVoteRequest)
			if !ok {
				return c.send()
			}
			own := new(*vote)
			newest.Store(own)
			err := c.send()
			if other := newest.Load(); other != own {
				c.resp.(*raft.RequestVoteResponse).Term = other.Term
			}
			return err
		}
	}),
	"beside-slow": alone(func(any) bool { return true }),
	"local-address": twist(func(t *twisted) {
		t.localAddr = func() raft.ServerAddress { return raft.ServerAddress(t.config.Bind) }
	}),
	"encode-peer": twist(func(t *twisted) {
		t.decodePeer = func(b []byte) raft.ServerAddress { return "peer:" + raft.ServerAddress(b) }
	}),

	"other-node": twist(func(t *twisted) {
		t.send = func(c call) error { c.id = ""; return c.send() }
		t.pipeline = func(*queue) error { return nil }
	}),
	"other-node-connected": twist(func(t *twisted) {
		var connected notes[raft.ServerAddress, bool]
		t.send = func(c call) error {
			if connected.get(c.addr) {
				c.id = ""
			}
			err := c.send()
			if err == nil {
				connected.set(c.addr, true)
			}
			return err
		}
	}),
	"new-owner": twist(func(t *twisted) { // checks the id only once for each address
		var owner notes[raft.ServerAddress, raft.ServerID]
		t.send = func(c call) (err error) {
			if id := c.id; owner.get(c.addr) == id {
				c.id = ""
				err = c.send()
			} else if err = c.send(); err == nil {
				owner.set(c.addr, id)
			}
			return err
		}
	}),
	"other-cluster":        misconfigured(func(c *rafttransport.Config) { c.ClusterID = "" }),
	"other-cluster-logged": misconfigured(func(c *rafttransport.Config) { c.Logger = slog.New(slog.DiscardHandler) }),
	"no-cluster":           misconfigured(func(c *rafttransport.Config) { c.ClusterID = cmp.Or(c.ClusterID, "none") }),
}

var errWrong = errors.New("a transport that is wrong")

// loses changes requests of one kind in transit.
func loses[Request any](change func(*Request)) wrong {
	return sends(func(_ *twisted, c call) error {
		if req, ok := c.req.(*Request); ok {
			sent := *req
			change(&sent)
			c.req = &sent
		}
		return c.send()
	})
}

// forgets changes responses of one kind in transit.
func forgets[Response any](change func(*Response)) wrong {
	return sends(func(_ *twisted, c call) error {
		err := c.send()
		if resp, ok := c.resp.(*Response); ok {
			change(resp)
		}
		return err
	})
}

func changed(entries []*raft.Log, change func(*raft.Log)) []*raft.Log {
	var all []*raft.Log
	for _, l := range entries {
		c := *l
		change(&c)
		all = append(all, &c)
	}
	return all
}

// alone sends some requests one at a time.
func alone(which func(req any) bool) wrong {
	return twist(func(t *twisted) {
		mutex := make(chan struct{}, 1)
		t.send = func(c call) error {
			if which(c.req) {
				mutex <- struct{}{}
				defer func() { <-mutex }()
			}
			return c.send()
		}
	})
}
