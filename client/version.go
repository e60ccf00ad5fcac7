package client

import (
	"bytes"
	"context"
	"fmt"

	"github.com/forkbikash/keyval/client/api"
)

// Reverts and imports write a version of a key again. This file alone lists its contents: what a put sets,
// except for the lease.

// OpPutVersion gives a key the contents of a version that was read or exported. The key gets no lease.
func OpPutVersion(key string, version *api.KeyValue) api.Operation { return OpPut(key, version.Value) }

// SameContents reports whether two versions, which may be nil, have the same contents. It ignores their keys.
func SameContents(a, b *api.KeyValue) bool {
	return a == b || a != nil && b != nil && bytes.Equal(a.Value, b.Value)
}

// PutAlone runs an operation of [OpPutVersion] without a transaction, for which its value may be too large.
func (c *Client) PutAlone(ctx context.Context, put api.Operation, options ...PutOption) (Written, error) {
	if put.Op != api.OpPut || put.Lease != "" || put.KeepValue || put.KeepLease {
		return Written{}, fmt.Errorf("keyval: the operation %q on %q needs a transaction", put.Op, put.Key)
	}
	return c.Put(ctx, put.Key, put.Value, options...)
}
