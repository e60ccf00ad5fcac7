package examples

import (
	"context"
	"errors"
	"fmt"

	"github.com/forkbikash/keyval/client"
)

// runShop runs a program that keeps its data in an embedded node.
func runShop(ctx context.Context, dir, httpAddr, raftAddr string) error {
	flags := []string{"-id=shop1", "-haddr=" + httpAddr, "-raddr=" + raftAddr, "-log-level=warn", dir}
	return withNode(ctx, flags, func(ctx context.Context) error {
		c, err := client.New([]string{httpAddr}, client.Options{})
		if err != nil {
			return err
		}
		defer c.Close()

		_, err = c.Put(ctx, "stock/teapot", []byte("12"), client.IfAbsent())
		if err != nil && !errors.Is(err, client.ErrConflict) { // a conflict: an earlier run stored it
			return err
		}
		stock, err := c.Get(ctx, "stock/teapot", client.Linearizable())
		if err != nil {
			return err
		}
		fmt.Printf("%s teapots in stock\n", stock.Value)
		return nil
	})
}
