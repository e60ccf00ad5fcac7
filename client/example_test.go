package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/internal/fake"
)

// connect returns a client for an in-process store. For a real cluster, pass the nodes'
// addresses: client.New([]string{"localhost:11000", "localhost:11001"}, client.Options{}).
func connect() (c *client.Client, stop func()) {
	server := httptest.NewServer(fake.New())
	c, err := client.New([]string{server.URL}, client.Options{})
	if err != nil {
		panic(err)
	}
	return c, func() {
		c.Close()
		server.Close()
	}
}

func Example() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()

	if _, err := c.Put(ctx, "user1", []byte("batman")); err != nil {
		fmt.Println(err)
		return
	}
	user, err := c.Get(ctx, "user1")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("%s at revision %d\n", user.Value, user.Revision)

	_, err = c.Get(ctx, "user2")
	fmt.Println(errors.Is(err, client.ErrNotFound))
	// Output:
	// batman at revision 1
	// true
}

// A value is replaced only if it has not changed since it was read.
func ExampleIfUnchanged() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	_, _ = c.Put(ctx, "seats", []byte("2"))

	seats, err := c.Get(ctx, "seats")
	if err != nil {
		fmt.Println(err)
		return
	}
	_, err = c.Put(ctx, "seats", []byte("1"), client.IfUnchanged(seats.ModRevision))
	fmt.Println(err)
	_, err = c.Put(ctx, "seats", []byte("1"), client.IfUnchanged(seats.ModRevision))
	fmt.Println(errors.Is(err, client.ErrConflict))
	// Output:
	// <nil>
	// true
}

func ExampleClient_Txn() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()

	for _, owner := range []string{"ann", "bob"} {
		done, err := c.Txn().
			If(client.Missing("seat/7")).
			Then(client.OpPut("seat/7", []byte(owner)), client.OpPut("ticket/"+owner, []byte("7"))).
			Else(client.OpGet("seat/7")).
			Commit(ctx)
		switch {
		case err != nil:
			fmt.Println(err)
			return
		case done.Succeeded:
			fmt.Println(owner, "has the seat")
		default:
			fmt.Println(owner, "is late: it is taken by", string(done.Results[0].Item.Value))
		}
	}
	// Output:
	// ann has the seat
	// bob is late: it is taken by ann
}

// A watch starts where a listing ends, so that nothing is missed between them.
func ExampleClient_Watch() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	_, _ = c.Put(ctx, "user/1", []byte("batman"))

	var revision uint64
	for page, err := range c.List(ctx, client.Prefix("user/")) {
		if err != nil {
			fmt.Println(err)
			return
		}
		for _, kv := range page.Items {
			fmt.Printf("%s is %s\n", kv.Key, kv.Value)
		}
		revision = page.Revision
	}

	_, _ = c.Put(ctx, "user/2", []byte("robin"))
	_, _ = c.Delete(ctx, "user/1")
	for event, err := range c.Watch(ctx, client.Prefix("user/"), client.AfterRevision(revision)) {
		if err != nil {
			fmt.Println(err)
			return
		}
		if event.Type == api.EventDelete {
			fmt.Println(event.Key, "is gone")
			break
		}
		fmt.Printf("%s becomes %s\n", event.Key, event.Value)
	}
	// Output:
	// user/1 is batman
	// user/2 becomes robin
	// user/1 is gone
}

// A worker is listed for as long as it runs.
func ExampleClient_GrantLease() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()

	lease, err := c.GrantLease(ctx, 15*time.Second)
	if err != nil {
		fmt.Println(err)
		return
	}
	_, _ = c.Put(ctx, "worker/1", []byte("at work"), client.WithLease(lease.ID()))
	work := lease.Context(ctx) // ends before the lease can expire
	fmt.Println(work.Err())

	_ = lease.Close()
	_, err = c.Get(ctx, "worker/1")
	fmt.Println(errors.Is(err, client.ErrNotFound))
	// Output:
	// <nil>
	// true
}

// A bad change is found and undone, unless the keys change again in the meantime.
func ExampleClient_Revert() {
	c, err := client.New([]string{"localhost:11000"}, client.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()
	ctx := context.Background()
	config, good := client.Prefix("config/"), client.Time(time.Now().Add(-2*time.Hour))

	var seen uint64
	for page, err := range c.History(ctx, config, client.Since(good)) {
		if err != nil {
			fmt.Println(err)
			return
		}
		for _, change := range page.Changes {
			fmt.Println(change.Time, change.Author, change.Key, change.Message)
			seen = max(seen, change.Revision)
		}
	}

	done, err := c.Revert(client.WithMessage(ctx, "latency rose"), config, good, client.RevertOptions{ExpectedRevision: seen})
	switch {
	case errors.Is(err, client.ErrConflict):
		fmt.Println("the keys have changed again")
	case err != nil:
		fmt.Println(err)
	default:
		fmt.Println("restored", done.Written, "keys and deleted", done.Deleted)
	}
}
