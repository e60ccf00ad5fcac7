package guard

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
	"github.com/forkbikash/keyval/rafttransport/transporttest"
	"github.com/forkbikash/keyval/transport/internal/testbed"
	"github.com/forkbikash/keyval/transport/tcp"
)

// agreeable is a Raft that accepts every request. A real one would reject what the kit sends.
type agreeable struct{}

func (agreeable) term() uint64           { return 7 }
func (agreeable) leadsIn(uint64) bool    { return true }
func (agreeable) followsIn(uint64) bool  { return true }
func (agreeable) follows([]byte) bool    { return true }
func (agreeable) hasApplied(uint64) bool { return false }
func (agreeable) lastIndex() uint64      { return 0 }
func (agreeable) ask(any) (any, bool)    { return nil, true }

// opened is a guarded transport with the interface that the kit requires.
type opened struct {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

func guardedOpener(open rafttransport.Opener) rafttransport.Opener {
	return func(c rafttransport.Config) (rafttransport.Transport, error) {
		inner, err := open(c)
		if err != nil {
			return nil, err
		}
		t, g := Wrap(inner)
		g.attach(agreeable{})
		return opened{t, t.(raft.WithPreVote), t.(raft.WithClose)}, nil
	}
}

func TestRulesOverTCP(t *testing.T) {
	for _, r := range transporttest.Rules() {
		t.Run(r.Name, func(t *testing.T) {
			if err := testbed.CheckRule(t, r.Name, guardedOpener(tcp.Open), r.Check); err != nil {
				t.Errorf("%s (required by %s): %v", r.Description, r.Source, err)
			}
		})
	}
}

func TestRulesInMemory(t *testing.T) {
	for _, r := range transporttest.Rules() {
		t.Run(r.Name, func(t *testing.T) {
			if r.Name == "random" || r.Name == "random-strict" {
				t.Skip("it takes long, and TestRulesOverTCP runs it with -tags long")
			}
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var nodes atomic.Int64
				bind := func() string { return fmt.Sprint("node-", nodes.Add(1)) }
				if err := r.Check(bind, guardedOpener(new(memtransport.Network).Open)); err != nil {
					t.Errorf("%s (required by %s): %v", r.Description, r.Source, err)
				}
			})
		})
	}
}
