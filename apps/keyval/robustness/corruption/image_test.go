package corruption

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/forkbikash/keyval/client"
)

// images are a node's files after a power loss, before and after its last write.
type images struct {
	store               string
	before, after       files
	hadBefore, hadAfter content
}

// files are the contents of all files of a directory, by their paths in it.
type files map[string][]byte

func readFiles(dir string) (files, error) {
	all := make(files)
	err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() || filepath.Base(filepath.Dir(path)) == "timeline" { // it holds no data, and has its own tests
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err == nil {
			all[name], err = os.ReadFile(path)
		}
		return err
	})
	return all, err
}

func (f files) write(dir string) error {
	var errs []error
	for name, content := range f {
		path := filepath.Join(dir, name)
		errs = append(errs, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600))
	}
	return errors.Join(errs...)
}

// take makes a node write a snapshot and a log, and captures the images. Its guard is strict, so the
// mark never lags and the results do not depend on timing.
func take(store, dir, addr string) (*images, error) {
	s, err := start(dir, addr, "-log-store="+store, "-log-guard=strict",
		"-snapshot-interval=10ms", "-snapshot-threshold=20", "-trailing-logs=4")
	if err != nil {
		return nil, err
	}
	defer s.close()
	if ready, err := s.awaitReady(); err != nil || !ready {
		return nil, fmt.Errorf("it does not start: %s: %w", s.out.last(), err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	put := func(from, to int) {
		for i := from; i < to && err == nil; i++ {
			_, err = s.client.Put(ctx, fmt.Sprint("key", i), fmt.Appendf(nil, "what was written as %d", i))
		}
	}
	put(0, 20)
	for found := 0; found == 0 && err == nil; found = len(snapshotsIn(dir)) {
		time.Sleep(5 * time.Millisecond)
		err = ctx.Err()
	}
	put(10, 20) // after the snapshot, and too few for another
	it := &images{store: store}
	if err == nil {
		it.hadBefore, err = s.content()
	}
	if err == nil {
		it.before, err = readFiles(dir)
	}
	if err != nil {
		return nil, err
	}
	batch := s.client.Txn()
	for i := range 5 {
		batch.Then(client.OpPut(fmt.Sprint("key", i), fmt.Appendf(nil, "the last batch has %d", i)))
	}
	if _, err = batch.Commit(ctx); err == nil {
		it.hadAfter, err = s.content()
	}
	if err == nil {
		it.after, err = readFiles(dir)
	}
	return it, err
}

func snapshotsIn(dir string) []string {
	found, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*[0-9]", "state.bin")) // the pattern is valid
	return found
}
