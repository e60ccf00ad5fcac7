package recipes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/forkbikash/keyval/client"
)

// Registration describes a key that [Register] has stored.
type Registration struct {
	// Lease is the id of the key's lease.
	Lease string
	// Revision is the store revision of the write.
	Revision uint64
}

// Register keeps value stored under key while the caller stays in the loop, until ctx ends. It then
// deletes the key. If the process dies, the cluster deletes the key after ttl.
//
// It yields each time that it has stored the key: at first, and after the key was deleted or changed,
// or its lease was lost. An error does not end the sequence: unless the caller leaves the loop,
// Register tries again a second later, and yields again once the key is known to be stored. If
// another registration takes over the key, Register yields an error, and stores the key again when
// that one has ended.
//
// It needs permission to read and write the key.
func Register(ctx context.Context, c *client.Client, key string, value []byte, ttl time.Duration) iter.Seq2[Registration, error] {
	return func(yield func(Registration, error) bool) {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		r := registrar{client: c, key: key, value: value, report: func(stored Registration, err error) {
			if ctx.Err() == nil && !yield(stored, err) {
				stop()
			}
		}}
		for ctx.Err() == nil {
			r.report(Registration{}, r.register(ctx, ttl))
			sleep(ctx, time.Second)
		}
	}
}

type registrar struct {
	client *client.Client
	key    string
	value  []byte
	report func(Registration, error)

	revision uint64    // of the last write
	written  time.Time // likewise
	doubted  bool      // a read has failed since the last confirmation
}

// register keeps the key stored with a new lease. It returns why that has ended.
func (r *registrar) register(ctx context.Context, ttl time.Duration) error {
	lease, err := r.client.GrantLease(ctx, ttl)
	if err != nil {
		return err
	}
	defer lease.Close() //nolint:errcheck // if this fails, the lease expires
	return r.keep(lease.Context(ctx), lease.ID())
}

func (r *registrar) keep(ctx context.Context, lease string) error {
	err := r.store(ctx, lease)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	for {
		var failed error
		err := readChanges(ctx, r.client, client.Key(r.key), func(next changes) bool {
			switch kv := next.keys[r.key]; {
			case next.revision < r.revision:
			case kv != nil && kv.Lease == lease && bytes.Equal(kv.Value, r.value):
				if r.doubted {
					r.confirm(lease)
				}
			case kv != nil && kv.Lease != lease && kv.Lease != "":
				r.report(Registration{}, fmt.Errorf("keyval: another client has registered the key %q: give each instance its own", r.key))
			default:
				sleep(ctx, time.Until(r.written.Add(time.Second))) // another program may keep deleting it
				failed = r.store(ctx, lease)
			}
			return failed == nil
		})
		switch err = cmp.Or(context.Cause(ctx), failed, err); {
		case ctx.Err() != nil, errors.Is(err, client.ErrLeaseNotFound), errors.Is(err, client.ErrReplaced):
			return err
		case err != nil && !errors.Is(err, client.ErrCompacted):
			r.doubted = true
			r.report(Registration{}, err)
			sleep(ctx, time.Second)
		}
	}
}

func (r *registrar) confirm(lease string) {
	r.doubted = false
	r.report(Registration{lease, r.revision}, nil)
}

func (r *registrar) store(ctx context.Context, lease string) error {
	done, err := r.client.Put(ctx, r.key, r.value, client.WithLease(lease))
	if err == nil {
		r.revision, r.written = done.Revision, time.Now()
		r.confirm(lease)
	}
	return err
}
