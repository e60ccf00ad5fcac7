package examples

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/forkbikash/keyval/apps/keyval/app"
)

// withNode starts a node, calls work once the node serves, and stops the node when work
// returns. The context of work ends with ctx, or when the node stops by itself.
func withNode(ctx context.Context, flags []string, work func(context.Context) error) error {
	// The node outlives ctx, so that work can still release its leases and locks.
	nodeCtx, stopNode := context.WithCancel(context.WithoutCancel(ctx))
	workCtx, stopWork := context.WithCancel(ctx)

	serving, exited := make(chan struct{}), make(chan int, 1)
	stdout := onWrite(sync.OnceFunc(func() { close(serving) }))
	go func() {
		defer stopWork()
		args := append([]string{"keyval", "serve"}, flags...)
		exited <- app.Run(nodeCtx, app.Builtin(), args, stdout, os.Stderr)
	}()

	var err error
	select {
	case <-serving:
		err = work(workCtx)
	case <-workCtx.Done():
		err = workCtx.Err()
	}
	stopNode()
	if code := <-exited; code != 0 {
		return errors.Join(fmt.Errorf("the keyval node exited with code %d", code), err)
	}
	return err
}

// onWrite passes on a node's standard output. A node first prints there when it serves.
type onWrite func()

func (notify onWrite) Write(p []byte) (int, error) {
	defer notify()
	return os.Stdout.Write(p)
}
