package examples

import (
	"context"
	"errors"
	"strconv"

	"github.com/forkbikash/keyval/client"
)

var errSoldOut = errors.New("sold out")

// reserve takes one item from the stock for an order. Calling it again for the same order
// takes no second item.
func reserve(ctx context.Context, c *client.Client, item, order string) error {
	stockKey, orderKey := "stock/"+item, "orders/"+order
	for {
		stock, err := c.Get(ctx, stockKey, client.Linearizable())
		if err != nil {
			return err
		}
		if _, err := c.Get(ctx, orderKey); !errors.Is(err, client.ErrNotFound) {
			return err // nil if an earlier call has reserved the item
		}
		left, err := strconv.Atoi(string(stock.Value))
		if err != nil {
			return err
		}
		if left <= 0 {
			return errSoldOut
		}
		result, err := c.Txn().
			If(client.Unchanged(stockKey, stock.ModRevision)).
			Then(client.OpPut(stockKey, []byte(strconv.Itoa(left-1))), client.OpPut(orderKey, []byte(item))).
			Commit(ctx)
		if err != nil || result.Succeeded {
			return err
		}
		// Another client changed the stock first: read it again.
	}
}
