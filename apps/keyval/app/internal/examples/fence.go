package examples

import (
	"context"
	"errors"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

var errNotLeader = errors.New("no longer the leader")

// assign gives a job to a worker, unless this process has lost the leadership.
func assign(ctx context.Context, c *client.Client, leadership *recipes.Leadership, job, worker string) error {
	result, err := c.Txn().
		If(leadership.Held()).
		Then(client.OpPut("assignments/"+job, []byte(worker))).
		Commit(ctx)
	if err == nil && !result.Succeeded {
		return errNotLeader
	}
	return err
}
