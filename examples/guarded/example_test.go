package guarded_test

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/examples/guarded"
)

// printer is a state machine that prints what is applied.
type printer struct{}

func (printer) Apply(l *raft.Log) any {
	fmt.Println("applied", string(l.Data))
	return nil
}

func (printer) Snapshot() (raft.FSMSnapshot, error) { return nil, raft.ErrNothingNewToSnapshot }

func (printer) Restore(r io.ReadCloser) error { return r.Close() }

// A cluster of one node.
func ExampleStart() {
	dir, err := os.MkdirTemp("", "guarded")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir) //nolint:errcheck // it is temporary

	config := raft.DefaultConfig()
	config.LocalID, config.Logger = "node0", hclog.NewNullLogger()
	address, wire := raft.NewInmemTransport("")
	r, store, err := guarded.Start(config, printer{}, raft.NewInmemSnapshotStore(), wire, dir, func(err error) { panic(err) })
	if err != nil {
		panic(err)
	}
	r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "node0", Address: address}}})
	<-r.LeaderCh()
	if err := r.Apply([]byte("an entry"), time.Second).Error(); err != nil {
		panic(err)
	}
	if err := r.Shutdown().Error(); err != nil {
		panic(err)
	}
	if err := store.Close(); err != nil {
		panic(err)
	}
	// Output: applied an entry
}
