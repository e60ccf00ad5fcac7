// Command faultystores is keyval with log stores and transports that go wrong, for the tests of
// this folder's parent.
package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/faulty"
	"github.com/forkbikash/keyval/storage/memstore"
)

func main() {
	p := app.Builtin()
	p.LogStores["dying"] = openDying
	p.LogStores["forgetful"] = openForgetful
	p.LogStores["hanging"] = openHanging
	p.LogStores["lying"] = openLying
	p.LogStores["pausing"] = openPausing
	p.LogStores["recording"] = openRecording
	p.LogStores["slow"] = openSlow
	p.LogStores["undeletable"] = openUndeletable
	p.LogStores["unsynced"] = openUnsynced
	p.LogStores["volatile"] = func(string, logstore.Options) (logstore.Store, error) { return memstore.New(), nil }
	addTransports(p.Transports)
	app.Main(p)
}

// openLying opens a store in memory that reads each entry with another term.
func openLying(string, logstore.Options) (logstore.Store, error) {
	var script faulty.Script
	script.Inject(faulty.Fault{On: faulty.GetLog, Alter: func(l *raft.Log) { l.Term++ }})
	return faulty.Wrap(memstore.New(), &script), nil
}

// openForgetful opens a bolt store that does not keep Extensions.
func openForgetful(dir string, o logstore.Options) (logstore.Store, error) {
	store, err := boltstore.Open(dir, o)
	if err != nil {
		return nil, err
	}
	var script faulty.Script
	script.Inject(faulty.Fault{On: faulty.GetLog, Alter: func(l *raft.Log) { l.Extensions = nil }})
	return faulty.Wrap(store, &script), nil
}

// openSlow opens a bolt store once there is no file of the name that its argument is.
func openSlow(dir string, o logstore.Options) (logstore.Store, error) {
	awaitRemoval(o.Arg)
	o.Arg = ""
	return boltstore.Open(dir, o)
}

func awaitRemoval(file string) {
	for {
		if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// openHanging opens a bolt store whose writes of the log hang for ever as soon
// as there is a file of the name that its argument is. When the first one does, there
// is another whose name ends with "-hangs".
func openHanging(dir string, o logstore.Options) (logstore.Store, error) {
	trigger := o.Arg
	o.Arg = ""
	store, err := boltstore.Open(dir, o)
	if err != nil {
		return nil, err
	}
	h := &hanging{trigger: trigger}
	h.Store = faulty.Wrap(store, &h.script)
	return h, nil
}

type hanging struct {
	logstore.Store
	script  faulty.Script
	trigger string
	once    sync.Once
}

func (h *hanging) StoreLog(log *raft.Log) error { return h.StoreLogs([]*raft.Log{log}) }

func (h *hanging) StoreLogs(logs []*raft.Log) error {
	if _, err := os.Stat(h.trigger); !errors.Is(err, fs.ErrNotExist) {
		h.once.Do(func() { h.script.Inject(faulty.Fault{On: faulty.StoreLogs, Hang: make(chan struct{})}) })
		if err := os.WriteFile(h.trigger+"-hangs", nil, 0o600); err != nil {
			return err
		}
	}
	return h.Store.StoreLogs(logs)
}

// openPausing opens a bolt store whose writes of the log wait while there is a file of
// the name that its argument is.
func openPausing(dir string, o logstore.Options) (logstore.Store, error) {
	trigger := o.Arg
	o.Arg = ""
	store, err := boltstore.Open(dir, o)
	if err != nil {
		return nil, err
	}
	return pausing{store, trigger}, nil
}

type pausing struct {
	logstore.Store
	trigger string
}

func (p pausing) StoreLogs(logs []*raft.Log) error {
	awaitRemoval(p.trigger)
	return p.Store.StoreLogs(logs)
}

// openDying opens a bolt store that ends the process, as a kill would, before the write
// whose number is its argument. With 0 it never does.
func openDying(dir string, o logstore.Options) (logstore.Store, error) {
	fatal, err := strconv.ParseInt(o.Arg, 10, 64)
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(filepath.Base(dir), ".keyval-scratch-") {
		fatal = 0 // the node tries a new store before it opens its own
	}
	o.Arg = ""
	store, err := boltstore.Open(dir, o)
	if err != nil {
		return nil, err
	}
	return &dying{Store: store, fatal: fatal}, nil
}

type dying struct {
	logstore.Store
	fatal  int64
	writes atomic.Int64
}

func (d *dying) count() {
	if d.writes.Add(1) == d.fatal {
		os.Exit(137) //nolint:revive // nothing may be closed, as after a kill
	}
}

func (d *dying) StoreLog(log *raft.Log) error { return d.StoreLogs([]*raft.Log{log}) }

func (d *dying) StoreLogs(logs []*raft.Log) error {
	d.count()
	return d.Store.StoreLogs(logs)
}

func (d *dying) Set(key, value []byte) error {
	d.count()
	return d.Store.Set(key, value)
}

func (d *dying) SetUint64(key []byte, value uint64) error {
	d.count()
	return d.Store.SetUint64(key, value)
}
