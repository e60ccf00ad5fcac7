package program_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// A backup is consistent despite concurrent writes, and is restored in full although leaders are killed
// during the restore.
func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "wal", 3, fast...)
	kv := c.client()
	value := make([]byte, 32<<10)
	_, _ = rand.Read(value) // never fails
	for i := range 100 {
		if _, err := kv.Put(t.Context(), fmt.Sprint("large/", i), value); err != nil {
			t.Fatal(err)
		}
	}
	over, end := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	writing.Go(func() { writePairs(over, t, c.client()) })
	file := filepath.Join(t.TempDir(), "backup")
	c.keyval("backup", file)
	end()
	writing.Wait()
	if info, err := os.Stat(file); err != nil || info.Mode().Perm()&0o077 != 0 && os.PathSeparator == '/' {
		t.Fatalf("the file is %v, %v", info, err)
	}
	if _, err := kv.DeleteRange(t.Context(), client.Prefix("large/")); err != nil {
		t.Fatal(err)
	}
	last, err := kv.Put(t.Context(), "new", nil)
	if err != nil {
		t.Fatal(err)
	}

	backup, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var killing sync.WaitGroup
	next := uint64(0)
	revision, err := kv.Restore(t.Context(), bytes.NewReader(backup), client.RestoreOptions{Sent: func(sent uint64) {
		if sent < next {
			return
		}
		next = sent + uint64(len(backup))/3
		killing.Wait()
		old := c.leader()
		kill9(old)
		killing.Go(func() {
			if err := old.tryStart(); err != nil {
				t.Errorf("start %s: %v", old.ID, err)
			}
		})
	}})
	killing.Wait()
	if err != nil || revision <= last.Revision {
		t.Fatalf("it was restored at revision %d, after %d: %v", revision, last.Revision, err)
	}
	checkPairs(t, kv)
	if _, err := kv.Get(t.Context(), "new", client.Linearizable()); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("a key from after the backup: %v", err)
	}
	for _, err := range kv.Watch(t.Context(), client.Prefix(""), client.AfterRevision(last.Revision)) {
		if !errors.Is(err, client.ErrCompacted) {
			t.Errorf("watch: got %v, want ErrCompacted", err)
		}
		break
	}
	c.awaitSameState()
	c.nodes[0].awaitEvents(api.KindBackup, api.KindRestore)
}

// writePairs repeatedly sets two keys to the same value in one transaction.
func writePairs(over context.Context, t *testing.T, kv *client.Client) {
	for i := 0; over.Err() == nil; i++ {
		both := fmt.Append(nil, i)
		if _, err := kv.Txn().Then(client.OpPut("pair/a", both), client.OpPut("pair/b", both)).Commit(t.Context()); err != nil {
			t.Error(err)
			return
		}
	}
}

func checkPairs(t *testing.T, kv *client.Client) {
	t.Helper()
	keys := map[string]string{}
	for page, err := range kv.List(t.Context(), client.Prefix(""), client.Linearizable()) {
		if err != nil {
			t.Fatal(err)
		}
		for _, one := range page.Items {
			keys[one.Key] = string(one.Value)
		}
	}
	if len(keys) != 102 || keys["pair/a"] == "" || keys["pair/a"] != keys["pair/b"] {
		t.Errorf("there are %d keys, and the pair is %q and %q", len(keys), keys["pair/a"], keys["pair/b"])
	}
}
