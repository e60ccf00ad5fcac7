package recipes_test

import (
	"context"
	"fmt"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/internal/fake"
	"github.com/forkbikash/keyval/client/recipes"
)

// newClient returns a client for an in-process store. For a real cluster, pass the nodes'
// addresses: client.New([]string{"localhost:11000", "localhost:11001"}, client.Options{}).
func newClient() *client.Client {
	c, err := client.New([]string{"localhost:11000"}, client.Options{Transport: fake.New()})
	if err != nil {
		panic(err)
	}
	return c
}

// One process at a time sends the report, and records that while it holds the lock.
func ExampleAcquire() {
	c, ctx := newClient(), context.Background()

	lock, err := recipes.Acquire(ctx, c, "report", recipes.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer lock.Release() //nolint:errcheck // its lease expires anyway

	work := lock.Context(ctx) // ends when the lock may be lost
	done, err := c.Txn().If(lock.Held()).Then(client.OpPut("reported", []byte("today"))).Commit(work)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("reported:", done.Succeeded)
	// Output: reported: true
}

func ExampleCampaign() {
	c, ctx := newClient(), context.Background()

	leadership, err := recipes.Campaign(ctx, c, "scheduler", recipes.Options{Value: []byte("host1:8080")})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer leadership.Resign() //nolint:errcheck // its lease expires anyway

	for leader, err := range recipes.Observe(ctx, c, "scheduler") { // as other processes would
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Printf("%s leads\n", leader.Value)
		break
	}
	// Output: host1:8080 leads
}

func ExampleFollow() {
	c, ctx := newClient(), context.Background()
	if _, err := c.Put(ctx, "shop/pool-size", []byte("20")); err != nil {
		fmt.Println(err)
		return
	}

	for state, err := range recipes.Follow(ctx, c, "shop/") {
		if err != nil {
			fmt.Println(err)
			continue // keep the last configuration
		}
		fmt.Println("pool size:", state.Values["pool-size"])
		break // a server stays in the loop
	}
	// Output: pool size: 20
}

func ExampleUpdate() {
	c, ctx := newClient(), context.Background()

	hosts, err := recipes.Update(ctx, c, "shop/allowed-hosts", func(old []byte, _ bool) ([]byte, error) {
		return append(old, "web1\n"...), nil
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("%s", hosts.Value)
	// Output: web1
}
