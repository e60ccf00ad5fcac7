package load

import (
	"context"
	"errors"
	"fmt"

	"github.com/forkbikash/keyval/client"
)

// goConn is a client that shares a [client.Client] with the others.
type goConn struct {
	client  *client.Client
	options []client.ReadOption
	put     []client.PutOption
}

// Client returns a Conn that calls c, like one of many goroutines that share a client. Closing it
// leaves c open.
func Client(c *client.Client, options ...client.ReadOption) Conn {
	return goConn{client: c, options: options}
}

// LeasedClient is like [Client], but its keys belong to a lease.
func LeasedClient(c *client.Client, lease string, options ...client.ReadOption) Conn {
	return goConn{c, options, []client.PutOption{client.WithLease(lease)}}
}

func (c goConn) Put(ctx context.Context, key string, value []byte) error {
	_, err := c.client.Put(ctx, key, value, c.put...)
	return kindOf(err)
}

func (c goConn) Get(ctx context.Context, key string) error {
	_, err := c.client.Get(ctx, key, c.options...)
	return kindOf(err)
}

func (c goConn) Close() error { return nil }

// kindOf strips request-specific details from err.
func kindOf(err error) error {
	var answered *client.Error
	switch {
	case errors.As(err, &answered):
		return fmt.Errorf("HTTP status %d: %s", answered.Status, answered.Code)
	case errors.Is(err, client.ErrUnknownOutcome):
		return client.ErrUnknownOutcome
	case errors.Is(err, client.ErrUnavailable):
		return client.ErrUnavailable
	}
	return err
}
