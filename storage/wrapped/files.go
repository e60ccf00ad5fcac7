package wrapped

import (
	"cmp"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/internal/inventory"
	"github.com/forkbikash/keyval/storage/internal/optional"
)

// checkedFiles fails the writes of a store whose files are gone. The check after a write keeps it from
// being acknowledged. The one before keeps the store out of a directory that has replaced its own.
type checkedFiles struct {
	logstore.Store
	check  func() error    // of the store's files, if it knows them, and otherwise of others
	others inventory.Files // the directory, and the guard's mark
}

func checkFiles(s logstore.Store) (logstore.Store, *checkedFiles) {
	c := &checkedFiles{Store: s}
	c.check = c.others.Check
	if own, ok := s.(logstore.FileChecker); ok {
		c.check = own.CheckFiles
	}
	return optional.Forward(c, s), c
}

// scan is called once the guard has created or removed its mark.
func (c *checkedFiles) scan(dir string) error {
	return c.others.Scan(dir, func(name string) bool { return name == guard.FileName })
}

// CheckFiles implements [logstore.FileChecker].
func (c *checkedFiles) CheckFiles() error { return cmp.Or(c.check(), c.others.Check()) }

func (c *checkedFiles) write(do func() error) error {
	if err := c.check(); err != nil {
		return err
	}
	err := do()
	return cmp.Or(c.check(), err)
}

func (c *checkedFiles) StoreLog(log *raft.Log) error {
	return c.write(func() error { return c.Store.StoreLog(log) })
}

func (c *checkedFiles) StoreLogs(logs []*raft.Log) error {
	return c.write(func() error { return c.Store.StoreLogs(logs) })
}

func (c *checkedFiles) DeleteRange(low, high uint64) error {
	return c.write(func() error { return c.Store.DeleteRange(low, high) })
}

func (c *checkedFiles) Set(key, value []byte) error {
	return c.write(func() error { return c.Store.Set(key, value) })
}

func (c *checkedFiles) SetUint64(key []byte, value uint64) error {
	return c.write(func() error { return c.Store.SetUint64(key, value) })
}
