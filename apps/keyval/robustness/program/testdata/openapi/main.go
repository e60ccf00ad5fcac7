// This program calls a node through the client that oapi-codegen has generated beside it, and prints
// the results.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
)

func main() {
	ctx := context.Background()
	kv := must(NewClientWithResponses(os.Args[1]))

	lease := must(kv.GrantLeaseWithResponse(ctx, nil, LeaseRequest{Ttl: 3600})).JSON200
	put := must(kv.PutKeyWithBodyWithResponse(ctx, "config/pool", &PutKeyParams{LeaseID: &lease.Id}, "application/octet-stream", strings.NewReader("40")))
	var revision int64 = put.JSON200.Revision
	fmt.Println("put at", revision)

	got := must(kv.GetKeyWithResponse(ctx, "config/pool", &GetKeyParams{Consistency: new(GetKeyParamsConsistencyStrong), MinRevision: &revision}))
	fmt.Println("got", *got.JSON200)

	txn := must(kv.TxnWithResponse(ctx, nil, TxnRequest{
		Compare: &[]Compare{{Key: new("config/pool"), Target: CompareTargetModRevision, Op: CompareEqual, Value: revision}},
		Success: &[]Operation{{Op: OperationOpPut, Key: new("config/pool"), Value: new("400")}},
	})).JSON200
	fmt.Println("transaction", txn.Succeeded, "at", txn.Revision)

	for _, item := range must(kv.ListKeysWithResponse(ctx, &ListKeysParams{Prefix: new("config/")})).JSON200.Items {
		fmt.Println("listed", item.Key, *item.Value)
	}
	fmt.Println("leader", *must(kv.GetStatusWithResponse(ctx)).JSON200.Node.State == NodeStateLeader)
	fmt.Println("missing", must(kv.GetKeyWithResponse(ctx, "missing", nil)).ApplicationproblemJSON404.Code)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
