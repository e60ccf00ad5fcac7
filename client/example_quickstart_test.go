package client_test

import (
	"context"
	"fmt"

	"github.com/forkbikash/keyval/client"
)

// This example connects to a running node, writes and reads a key, and watches for changes.
func Example_quickStart() {
	ctx := context.Background()
	c := must(client.New([]string{"localhost:11000"}, client.Options{}))
	must(c.Put(ctx, "user/1", []byte("batman")))
	user := must(c.Get(ctx, "user/1"))
	fmt.Println(string(user.Value))
	for event, err := range c.Watch(ctx, client.Prefix("user/"), client.AfterRevision(user.Revision)) {
		fmt.Println(must(event, err).Key, "changed")
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
