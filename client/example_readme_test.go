package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/forkbikash/keyval/client"
)

// This example prints each change to the keys with a prefix, also while nodes fail.
func Example_changes() {
	ctx := context.Background()
	c, err := client.New([]string{"localhost:11000", "localhost:11001"}, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	for event, err := range c.Watch(ctx, client.Prefix("user")) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(event.Key, "changed")
	}
}
