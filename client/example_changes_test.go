package client_test

import (
	"context"
	"fmt"

	"github.com/forkbikash/keyval/client"
)

// This example prints each change to the keys with a prefix, also while nodes fail.
func Example_changes() {
	printChanges := func(ctx context.Context) error {
		c, err := client.New([]string{"localhost:11000", "localhost:11001"}, client.Options{})
		if err != nil {
			return err
		}
		for event, err := range c.Watch(ctx, client.Prefix("user")) {
			if err != nil {
				return err
			}
			fmt.Println(event.Key, "changed")
		}
		return nil
	}
	fmt.Println(printChanges(context.Background()))
}
