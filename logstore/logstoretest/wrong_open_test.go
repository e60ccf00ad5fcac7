package logstoretest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// wrongOpens break the rules about opening, closing, read-only mode, concurrency and large logs.
var wrongOpens = map[string]wrong{
	"close-twice": twist(func(t *twisted) {
		closed := false
		t.close = func() error {
			if closed {
				return errWrong
			}
			closed = true
			return t.session.Close()
		}
	}),
	"read-after-close": twist(func(t *twisted) {
		t.getLog = func(i uint64, l *raft.Log) error {
			if err := t.session.GetLog(i, l); err != nil {
				return raft.ErrLogNotFound
			}
			return nil
		}
	}),
	"write-after-close": twist(func(t *twisted) {
		var files map[uint64]bool
		t.close = func() error { files = nil; return t.session.Close() }
		files = make(map[uint64]bool)
		t.storeLogs = func(logs []*raft.Log) error {
			files[1] = true // panics when it is nil
			return t.session.StoreLogs(logs)
		}
	}),

	"unknown-setting": opening(func(sh *shelf, dir string, o logstore.Options) (logstore.Store, error) {
		o.Arg = "" // ignores the settings
		return sh.open(dir, o)
	}),
	"unknown-setting-touches-nothing": opening(func(sh *shelf, dir string, o logstore.Options) (logstore.Store, error) {
		if o.Arg == "" {
			return sh.open(dir, o)
		}
		_, err := sh.open(dir, o)
		return nil, errors.Join(leave(dir, "lock"), err)
	}),
	"no-directory": opening(func(sh *shelf, dir string, o logstore.Options) (logstore.Store, error) {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		return sh.open(dir, o)
	}),
	"two-opens": whileHeld(func(d *disk, sh *shelf, _ logstore.Options) (logstore.Store, error) {
		return &session{shelf: sh, disk: d}, nil
	}),
	"two-opens-read-only": whileHeld(func(d *disk, sh *shelf, o logstore.Options) (logstore.Store, error) {
		if !o.ReadOnly {
			return nil, errHeld
		}
		s := &session{shelf: sh, disk: d}
		s.readOnly = true
		return s, nil
	}),
	"two-opens-harmless": whileHeld(func(d *disk, _ *shelf, _ logstore.Options) (logstore.Store, error) {
		_, last := d.ends()
		return nil, errors.Join(errHeld, d.DeleteRange(last, last)) // repairs what looks like a torn tail
	}),

	"read-only-missing": opening(func(sh *shelf, dir string, o logstore.Options) (logstore.Store, error) {
		s, err := sh.open(dir, o)
		if err != nil && o.ReadOnly && !errors.Is(err, errHeld) {
			return sh.open(dir, logstore.Options{})
		}
		return s, err
	}),
	"read-only-makes-nothing": opening(func(sh *shelf, dir string, o logstore.Options) (logstore.Store, error) {
		s, err := sh.open(dir, o)
		if err != nil && o.ReadOnly && !errors.Is(err, errHeld) {
			return nil, errors.Join(err, leave(dir, "lock"))
		}
		return s, err
	}),
	"read-only": around(func(s *session) logstore.Store {
		t := &twisted{session: s}
		if s.readOnly {
			t.get = func([]byte) ([]byte, error) { return nil, errWrong }
		}
		return t
	}),
	"read-only-writes": opening(func(sh *shelf, dir string, o logstore.Options) (logstore.Store, error) {
		s, err := sh.open(dir, o)
		if err == nil && o.ReadOnly {
			s.(*session).readOnly = false
		}
		return s, err
	}),
	"read-only-changes-nothing": around(func(s *session) logstore.Store {
		if s.readOnly {
			_ = leave(s.dir, "LOG")
		}
		return s
	}),
	"write-after-read-only": around(func(s *session) logstore.Store {
		if s.readOnly {
			s.setNote("read only", 1)
		}
		s.readOnly = s.note("read only") != 0
		return s
	}),
	"read-only-after-crash": around(func(s *session) logstore.Store {
		if s.readOnly && s.copied {
			_ = s.disk.DeleteRange(8, 10) // they were in the write-ahead log
		}
		return s
	}),

	"readers-together": twist(func(t *twisted) {
		b := new(busy)
		t.getLog = func(i uint64, l *raft.Log) error {
			if err := b.alone(); err != nil {
				return err
			}
			return t.session.GetLog(i, l)
		}
	}),
	"read-while-appending": twist(func(t *twisted) {
		b := new(busy)
		t.storeLogs = func(logs []*raft.Log) error {
			return errors.Join(b.alone(), t.session.StoreLogs(logs))
		}
		t.getLog = func(i uint64, l *raft.Log) error {
			yield()
			return b.unless(t.session.GetLog(i, l))
		}
	}),
	"random": twist(func(t *twisted) {
		b := new(busy)
		t.deleteRange = func(low, high uint64) error {
			return errors.Join(b.alone(), t.session.DeleteRange(low, high))
		}
		t.getLog = func(i uint64, l *raft.Log) error {
			yield()
			return b.unless(t.session.GetLog(i, l))
		}
	}),
	"stable-while-appending": twist(func(t *twisted) {
		b := new(busy)
		t.storeLogs = func(logs []*raft.Log) error {
			return errors.Join(b.alone(), t.session.StoreLogs(logs))
		}
		t.getLog = slowly(t.session)
		t.setUint64 = func(key []byte, n uint64) error {
			return b.unless(t.session.SetUint64(key, n))
		}
	}),
	"close-while-reading": twist(func(t *twisted) {
		var closing atomic.Bool
		t.getLog = func(i uint64, l *raft.Log) error {
			if closing.Load() {
				panic("the file is gone")
			}
			return t.session.GetLog(i, l)
		}
		t.close = func() error {
			closing.Store(true)
			defer closing.Store(false)
			yield()
			return t.session.Close()
		}
	}),

	"many": twist(func(t *twisted) {
		t.getLog = func(i uint64, l *raft.Log) error {
			if first, last := t.ends(); first <= i && i <= last {
				i = first + (i-first)&(1<<16-1) // positions of 16 bits
			}
			return t.session.GetLog(i, l)
		}
	}),
	"many-files": twist(func(t *twisted) { // from the tenth file on, it misses the earlier ones of a suffix
		t.storeLogs = func(logs []*raft.Log) error {
			if len(logs) == filesBatch && t.count("batches")%8 == 0 {
				if err := extend(t.dir, fmt.Sprint(t.count("files")), 0); err != nil {
					return err
				}
			}
			return t.session.StoreLogs(logs)
		}
		t.deleteRange = func(low, high uint64) error {
			if first, _ := t.ends(); low > first && t.note("files") >= 10 {
				low = high
			}
			return t.session.DeleteRange(low, high)
		}
	}),
	"random-volume": stores(func(s *session, logs []*raft.Log, _ uint64) error {
		size := 0
		for _, l := range s.copy().log {
			size += len(l.Data)
		}
		if size > 56<<20 { // the first file is full, and the next overwrites it
			_ = s.DeleteRange(0, logs[0].Index-100)
		}
		return s.StoreLogs(logs)
	}),
	"entry-largest": readsBack(func(l *raft.Log) { l.Data = l.Data[:len(l.Data)&(1<<24-1)] }), // lengths of 24 bits
	"entry-limit":   limitedTo(16 << 20),
	"space": twist(func(t *twisted) {
		t.storeLogs = func(logs []*raft.Log) error {
			if err := t.session.StoreLogs(logs); err != nil {
				return err
			}
			var size int64
			for _, l := range logs {
				size += int64(len(l.Data))
			}
			return extend(t.dir, "log", size)
		}
	}),
}

// limitedTo is a store that refuses entries above a size.
func limitedTo(size int) wrong {
	return twist(func(t *twisted) {
		t.storeLogs = func(logs []*raft.Log) error {
			if len(logs) > 0 && len(logs[0].Data) > size {
				return errWrong
			}
			return t.session.StoreLogs(logs)
		}
	})
}

// extend grows a file by the given size.
func extend(dir, name string, bytes int64) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, bytes))
	return errors.Join(err, f.Close())
}

// leave creates a file unless it exists.
func leave(dir, name string) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_RDONLY, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// busy is a part of a store that only one goroutine may use at a time.
type busy struct{ users atomic.Int32 }

// alone uses it for long enough that another goroutine collides with it.
func (b *busy) alone() error {
	defer b.users.Add(-1)
	if b.users.Add(1) > 1 {
		return errWrong
	}
	yield()
	return nil
}

// unless returns an error if it is in use, and err otherwise.
func (b *busy) unless(err error) error {
	if b.users.Load() > 0 {
		return errWrong
	}
	return err
}

// yield lets all other goroutines run until they block: in a bubble, time advances only
// then.
func yield() { time.Sleep(time.Millisecond) }

// slowly is a correct GetLog for a store whose writes wait. Readers that never blocked would keep
// virtual time from advancing.
func slowly(s *session) func(uint64, *raft.Log) error {
	return func(i uint64, l *raft.Log) error {
		yield()
		return s.GetLog(i, l)
	}
}
