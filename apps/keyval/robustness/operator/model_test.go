//go:build linux && long

package operator

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/fsm"
)

// Each write creates a key under dataPrefix, and stores that key's name in newestKey. So the keys
// show which writes a cluster has, and newestKey shows whose past an answer comes from.
const (
	dataPrefix = "data/"
	newestKey  = "newest"
)

// model is what the clients know of a cluster.
type model struct {
	mu sync.Mutex
	// keys are those that the cluster must have, with the revision since which it has had them.
	keys map[string]uint64
	// unacknowledged are the keys of writes with an unknown outcome, which may be anywhere or nowhere.
	unacknowledged map[string]bool
	sent           int            // how many writes
	highest        uint64         // revision that was ever acknowledged; any may be a fencing token
	history        *check.History // the calls since the last check
	recent         moment         // the latest that the writer has seen

	past  []moment // one for each check
	undos []undo   // that commands have printed
	// stranded are the writes that a recovery has left on other nodes. By the next check, keyval rejoin
	// must have set them aside.
	stranded []string
}

func newModel() model {
	return model{keys: map[string]uint64{}, unacknowledged: map[string]bool{}, history: new(check.History)}
}

// moment is a revision, a time at which it was the newest, and the value of newestKey then.
type moment struct {
	revision uint64
	time     time.Time
	value    string
}

// file is a copy of a cluster's state that a command has named. It must not change.
type file struct {
	path     string
	content  []byte
	of       *cluster
	revision uint64
	keys     []string // of the acknowledged writes that it must have
	past     []moment
}

// writer is a client that writes until it is stopped.
type writer struct {
	stop  context.CancelFunc
	done  sync.WaitGroup
	wrote chan struct{} // receives after a write that followed another without an error or a gap
}

var began = time.Now()

// resume starts the cluster's clients, unless they run.
func (c *cluster) resume() {
	if c.writer != nil {
		return
	}
	ctx, stop := context.WithCancel(c.t.Context())
	w, kv := &writer{stop: stop, wrote: make(chan struct{})}, c.connect()
	c.writer = w
	w.done.Go(func() {
		defer kv.Close()
		for last := (moment{}); ctx.Err() == nil; {
			key, revision := c.write(ctx, kv)
			if last.revision != 0 && revision == last.revision+1 {
				c.mu.Lock()
				c.recent = last
				c.mu.Unlock()
				select {
				case w.wrote <- struct{}{}:
				default:
				}
			}
			time.Sleep(10 * time.Millisecond)
			last = moment{revision, time.Now(), key}
			time.Sleep(10 * time.Millisecond)
		}
	})
}

// pause stops the cluster's clients. A write in flight has an unknown outcome.
func (c *cluster) pause() {
	if c.writer != nil {
		c.writer.stop()
		c.writer.done.Wait()
		c.writer = nil
	}
}

// write makes one write, and returns its revision, or 0 if it was not acknowledged.
func (c *cluster) write(ctx context.Context, kv *client.Client) (key string, revision uint64) {
	c.mu.Lock()
	c.sent++
	key = fmt.Sprintf("%s%s-%d", dataPrefix, c.name, c.sent)
	c.unacknowledged[key] = true
	c.mu.Unlock()

	call := time.Since(began)
	done, err := kv.Txn().Then(client.OpPut(key, []byte(key)), client.OpPut(newestKey, []byte(key))).Commit(ctx)
	if err != nil {
		return key, 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.unacknowledged, key)
	c.keys[key], c.highest = done.Revision, max(c.highest, done.Revision)
	c.history.AddOp(check.Op{
		Call: call, Return: time.Since(began), Outcome: check.Done, Revision: done.Revision,
		Writes: []check.Item{{Key: key, Value: key}},
	})
	return key, done.Revision
}

// awaitWrites waits for a write that begins after the call, unless the clients are paused. The
// model then has all earlier writes.
func (c *cluster) awaitWrites() {
	for i := 0; i < 2 && c.writer != nil; i++ {
		select {
		case <-c.writer.wrote:
		case <-time.After(patience):
			c.fail("%s has acknowledged no writes for %v", c.name, patience)
		}
	}
}

// keysThrough returns the keys that the cluster must have had at a revision.
func (c *cluster) keysThrough(revision uint64) (keys []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, since := range c.keys {
		if since <= revision {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// discard accepts that the cluster no longer has the writes from one revision through another, and
// returns their keys.
func (c *cluster) discard(from, through uint64) (keys []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.keys, func(key string, since uint64) bool {
		gone := from <= since && since <= through
		if gone {
			keys = append(keys, key)
		}
		return gone
	})
	return keys
}

// replaced records that these keys replaced the cluster's state at a revision.
func (c *cluster) replaced(keys []string, revision uint64) {
	c.awaitWrites()
	c.discard(0, revision)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		c.keys[key] = revision
	}
}

// copied records that a file holds the cluster's state at a revision.
func (c *cluster) copied(path string, revision uint64) *file {
	c.awaitWrites()
	content, err := os.ReadFile(path)
	c.must(err)
	f := &file{path, content, c, revision, c.keysThrough(revision), slices.Clone(c.past)}
	c.files = append(c.files, f)
	return f
}

// backedUp records a backup of the cluster. It must have every write through its revision, which
// must be at least floor.
func (c *cluster) backedUp(path string, floor uint64) *file {
	state := c.load(path)
	if state.Revision() < floor {
		c.fail("%s has revision %d, but %d was acknowledged before it was taken", path, state.Revision(), floor)
	}
	f := c.copied(path, state.Revision())
	if missing := lacking(state, f.keys); len(missing) > 0 {
		c.fail("%s lacks %d acknowledged writes, such as %s", path, len(missing), missing[0])
	}
	return f
}

// acknowledged returns the revision of the newest write that the cluster must have.
func (c *cluster) acknowledged() (revision uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, since := range c.keys {
		revision = max(revision, since)
	}
	return revision
}

func (r *round) load(backup string) *fsm.State {
	content, err := os.ReadFile(backup)
	r.must(err)
	state, err := fsm.Restore(bytes.NewReader(content))
	if err != nil {
		r.fail("%s: %v", backup, err)
	}
	return state
}

// lacking returns the keys that a state does not have.
func lacking(state *fsm.State, keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		kv, _, found := state.Get([]byte(key))
		return found && kv.Value.String() == key
	})
}
