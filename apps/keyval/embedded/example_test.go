package embedded_test

import (
	"context"
	"fmt"
	"log"

	"github.com/forkbikash/keyval/apps/keyval/embedded"
)

func Example() {
	ctx := context.Background()
	// With Dir: "data" in place of InMemory, the node keeps its keys.
	node, err := embedded.Start(ctx, embedded.Config{InMemory: true, HTTPAddr: "localhost:0", RaftAddr: "localhost:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	if _, err := node.Client().Put(ctx, "stock/teapot", []byte("12")); err != nil {
		log.Print(err)
		return
	}
	stock, err := node.Client().Get(ctx, "stock/teapot")
	fmt.Printf("%s %v\n", stock.Value, err)
	// Output: 12 <nil>
}

func Example_join() {
	ctx := context.Background()
	config := embedded.Config{InMemory: true, HTTPAddr: "localhost:0", RaftAddr: "localhost:0"}
	first, err := embedded.Start(ctx, config)
	if err != nil {
		log.Fatal(err)
	}
	defer first.Close()

	config.Join = []string{first.Addr()}
	second, err := embedded.Start(ctx, config)
	if err != nil {
		log.Print(err)
		return
	}
	defer second.Close()
	fmt.Println(second.Ready(ctx))
	// Output: <nil>
}
