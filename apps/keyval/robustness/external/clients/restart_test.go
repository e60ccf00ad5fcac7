//go:build long

package clients

import (
	"context"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// serializableReads are the ways to count a key with a serializable read, one per call.
var serializableReads = map[string]func(ctx context.Context, kv clientv3.KV, key string) (int, error){
	"Range": func(ctx context.Context, kv clientv3.KV, key string) (int, error) {
		answer, err := kv.Get(ctx, key, clientv3.WithSerializable())
		if err != nil {
			return 0, err
		}
		return len(answer.Kvs), nil
	},
	"Txn": func(ctx context.Context, kv clientv3.KV, key string) (int, error) {
		answer, err := kv.Txn(ctx).Then(clientv3.OpGet(key, clientv3.WithSerializable())).Commit()
		if err != nil {
			return 0, err
		}
		return len(answer.Responses[0].GetResponseRange().Kvs), nil
	},
	"RangeStream": func(ctx context.Context, kv clientv3.KV, key string) (keys int, err error) {
		parts, err := kv.GetStream(ctx, key, clientv3.WithSerializable())
		if err != nil {
			return 0, err
		}
		for part := range parts {
			if err := part.Err(); err != nil {
				return 0, err
			}
			keys += len(part.Kvs)
		}
		return keys, ctx.Err()
	},
}

// restartAlone puts a key, kills all nodes, and restarts the former leader. It returns a client of that
// node, and a function that starts the others.
func restartAlone(t *testing.T) (client *clientv3.Client, startOthers func()) {
	t.Helper()
	c := configure(t, 3, nil, []string{keyval()}, "--election-timeout=2000")
	c.start(t)
	c.put(t, "key", "value")
	node := c.nodes.Leader(t) // it has applied the write
	for _, m := range c.nodes {
		m.Kill()
	}
	node.Start(t)
	client = (&cluster{nodes: harness.EtcdCluster{node}}).newClient(t)
	await(t, "the node lists the members without a quorum", func(ctx context.Context) error {
		_, err := client.MemberList(ctx, clientv3.WithSerializable())
		return err
	})
	return client, func() {
		for _, m := range c.nodes {
			if m != node {
				m.Start(t)
			}
		}
	}
}

// A restarted node must not answer from a state that is older than one it has served. Patroni reads
// serializably, and demotes its primary if the leader lock is missing.
func TestSerializableReadAfterRestart(t *testing.T) {
	t.Parallel()
	client, startOthers := restartAlone(t)
	for name, read := range serializableReads {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		if keys, err := read(ctx, client, "key"); err == nil && keys != 1 {
			t.Errorf("%s after a restart: want the key or an error, got %d keys", name, keys)
		}
		cancel()
	}

	startOthers()
	for name, read := range serializableReads {
		await(t, name+" is answered with a quorum", func(ctx context.Context) error {
			keys, err := read(ctx, client, "key")
			if err == nil && keys != 1 {
				t.Errorf("%s with a quorum: want the key, got %d keys", name, keys)
			}
			return err
		})
	}
}

// A watch from the current revision must not report what a restarted node replays from its log.
func TestWatchAfterRestart(t *testing.T) {
	t.Parallel()
	client, startOthers := restartAlone(t)
	created := make(chan clientv3.WatchChan, 1)
	go func() { created <- client.Watch(t.Context(), "key") }()
	time.Sleep(500 * time.Millisecond) // time for a faulty node to create it early
	startOthers()
	changes := <-created
	await(t, "a write with a quorum", func(ctx context.Context) error {
		_, err := client.Put(ctx, "key", "new")
		return err
	})
	if first := <-changes; len(first.Events) == 0 || string(first.Events[0].Kv.Value) != "new" {
		t.Errorf("the watch begins with %v, %v, want the value new", first.Events, first.Err())
	}
}
