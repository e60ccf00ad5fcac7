package examples

import (
	"context"
	"strconv"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

// restock adds n items to the stock.
func restock(ctx context.Context, c *client.Client, item string, n int) error {
	_, err := recipes.Update(ctx, c, "stock/"+item, func(old []byte, exists bool) ([]byte, error) {
		if !exists {
			old = []byte("0")
		}
		stock, err := strconv.Atoi(string(old))
		return []byte(strconv.Itoa(stock + n)), err
	})
	return err
}
