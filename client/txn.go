package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/forkbikash/keyval/client/api"
)

// Txn builds a transaction. If all comparisons given to If hold, the operations given to Then
// run; otherwise those given to Else do. They run atomically, in order and at one revision. A
// Txn is not safe for concurrent use.
type Txn struct {
	client  *Client
	request api.TxnRequest
	bulk    bool
}

// Txn starts a transaction. Nothing is sent until [Txn.Commit].
func (c *Client) Txn() *Txn { return &Txn{client: c} }

// If adds comparisons. [Exists], [Missing], [ValueIs] and [Unchanged] build the common ones.
func (t *Txn) If(comparisons ...api.Compare) *Txn {
	t.request.Compare = append(t.request.Compare, comparisons...)
	return t
}

// Then adds operations that run if all comparisons hold, or if there are none.
func (t *Txn) Then(operations ...api.Operation) *Txn {
	t.request.Success = append(t.request.Success, operations...)
	return t
}

// Else adds operations that run if any comparison fails.
func (t *Txn) Else(operations ...api.Operation) *Txn {
	t.request.Failure = append(t.request.Failure, operations...)
	return t
}

// Bulk allows as many operations in Then as fit into a request. They can only put or delete single keys,
// and have no results. A bulk transaction has no Else.
func (t *Txn) Bulk() *Txn {
	t.bulk = true
	return t
}

// Commit runs the transaction. A failed comparison is not an error: the response reports which
// branch ran and the result of each operation.
func (t *Txn) Commit(ctx context.Context) (api.TxnResponse, error) {
	var done api.TxnResponse
	body, err := marshalTxn(&t.request)
	if err != nil {
		return done, fmt.Errorf("keyval: the transaction is not valid: %w", err)
	}
	commit := &call{method: http.MethodPost, path: "/txn", body: body, bound: t.bound(), routine: true, changes: appendChanges(nil, &t.request)}
	if t.bulk {
		commit.path += "?bulk=true"
	}
	err = t.client.change(ctx, commit.withMessage(ctx), &done)
	return done, err
}

// marshalTxn returns what [json.Marshal] does, which would spend most of its time on validating the result
// of each step's MarshalJSON.
func marshalTxn(t *api.TxnRequest) ([]byte, error) {
	b := bytes.NewBufferString("{")
	err := cmp.Or(writeSteps(b, "compare", t.Compare), writeSteps(b, "success", t.Success), writeSteps(b, "failure", t.Failure))
	b.WriteByte('}')
	return b.Bytes(), err
}

func writeSteps[S json.Marshaler](b *bytes.Buffer, name string, steps []S) error {
	if len(steps) == 0 {
		return nil
	}
	if b.Len() > len("{") {
		b.WriteByte(',')
	}
	b.WriteString(`"` + name + `":[`)
	for i, step := range steps {
		text, err := step.MarshalJSON()
		if err != nil {
			return err
		}
		if i > 0 {
			b.WriteByte(',')
		}
		json.HTMLEscape(b, text)
	}
	return b.WriteByte(']')
}

// bound reports whether t refers to a revision or a lease, which another cluster would mistake
// for its own.
func (t *Txn) bound() bool { return namesRevisionOrLease(&t.request) }

func namesRevisionOrLease(t *api.TxnRequest) bool {
	named := func(o api.Operation) bool { return o.Lease != "" || o.Txn != nil && namesRevisionOrLease(o.Txn) }
	return slices.ContainsFunc(t.Compare, func(c api.Compare) bool { return c.Number > 0 || c.Lease != "" }) ||
		slices.ContainsFunc(t.Success, named) || slices.ContainsFunc(t.Failure, named)
}

// Exists holds if the key exists.
func Exists(key string) api.Compare {
	return api.Compare{Key: key, Target: api.TargetExists, Op: api.Equal, Exists: true}
}

// Missing holds if the key does not exist.
func Missing(key string) api.Compare {
	return api.Compare{Key: key, Target: api.TargetExists, Op: api.Equal}
}

// ValueIs holds if the key exists and has the value.
func ValueIs(key string, value []byte) api.Compare {
	return api.Compare{Key: key, Target: api.TargetValue, Op: api.Equal, Value: value}
}

// Unchanged holds if the key was last written at modRevision, the ModRevision of an earlier
// read. Use 0 for a key that does not exist.
func Unchanged(key string, modRevision uint64) api.Compare {
	return api.Compare{Key: key, Target: api.TargetModRevision, Op: api.Equal, Number: modRevision}
}

// OpGet reads a key within a transaction.
func OpGet(key string) api.Operation { return api.Operation{Op: api.OpGet, Key: key} }

// OpGetRange reads and counts the keys in a range.
func OpGetRange(r Range) api.Operation { return r.operation(api.OpGetRange) }

// OpPut stores a value. To attach the key to a lease, set the operation's Lease.
func OpPut(key string, value []byte) api.Operation {
	return api.Operation{Op: api.OpPut, Key: key, Value: value}
}

// OpDelete deletes a key, if it exists.
func OpDelete(key string) api.Operation { return api.Operation{Op: api.OpDelete, Key: key} }

// OpDeleteRange deletes the keys of a range.
func OpDeleteRange(r Range) api.Operation { return r.operation(api.OpDeleteRange) }
