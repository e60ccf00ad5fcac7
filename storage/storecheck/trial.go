package storecheck

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
)

const (
	batch = 256 // entries per append

	// A node deletes about longLog entries after a snapshot. A slow store gets as many as fit in fillTime.
	longLog  = 10_000
	fillTime = 5 * time.Second

	// The keys are not Raft's, because a store that ignores its directory may share them with a node.
	termKey, voteKey = "storecheck-term", "storecheck-vote"
	term, vote       = 7, "node1"
)

// A trial uses a store as Raft does, and knows what it must hold.
type trial struct {
	open       logstore.Opener
	options    logstore.Options
	step       func() error // reports progress, and fails once the trial is canceled
	truncating atomic.Bool  // the current store has been asked to delete entries

	dir      string
	store    logstore.Store // nil while it is closed
	want     []*raft.Log
	appends  uint64
	volatile bool
}

func (t *trial) failure(err error) error {
	if t.truncating.Load() {
		return fmt.Errorf("%w when its log is truncated: %w", ErrFails, err)
	}
	return fmt.Errorf("%w: %w", ErrFails, err)
}

func (t *trial) run(dir string) (r syncprobe.Result, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = t.failure(fmt.Errorf("panic: %v", p))
		} else if err != nil && t.truncating.Load() {
			err = t.failure(err)
		}
	}()
	p := &probed{trial: t}
	r, err = syncprobe.Run(dir, func(dir string, o logstore.Options) (_ logstore.Store, err error) {
		p.Store, err = t.open(dir, o)
		return p, err
	}, t.options)
	if p.deleteErr != nil {
		return r, p.deleteErr
	}
	t.truncating.Store(false)
	if err != nil {
		return r, err
	}

	if t.dir, err = os.MkdirTemp(dir, "truncate"); err != nil {
		return r, err
	}
	err = errors.Join(t.steps(
		t.reopen, t.extend, t.reopen, t.noteVolatile, t.setKeys, t.extend, t.verify,
		t.deleteHead, t.verify, t.deleteTail, t.verify, t.extend, t.verify,
		t.fill, t.deleteHead, t.verify,
		t.reopen, t.verify, t.extend, t.deleteAll, t.verify,
	), t.close(), os.RemoveAll(t.dir))
	if t.volatile {
		r.Outcome, r.Reason = syncprobe.SeemsNotToSync, Volatile
	}
	return r, err
}

// probed is the store that the probe writes to. It deletes its entries before it closes, in case it
// keeps them outside its directory.
type probed struct {
	logstore.Store
	trial     *trial
	last      uint64 // 0 after a failed append, which may fail all later writes too
	deleteErr error
}

func (p *probed) StoreLogs(logs []*raft.Log) error {
	if err := p.trial.step(); err != nil {
		return err
	}
	p.last = 0
	err := p.Store.StoreLogs(logs)
	if err == nil {
		p.last = logs[len(logs)-1].Index
	}
	return err
}

func (p *probed) Close() error {
	if p.last > 0 {
		_ = p.trial.step() // a canceled trial deletes them too
		p.trial.truncating.Store(true)
		p.deleteErr = p.DeleteRange(1, p.last)
	}
	return p.Store.Close()
}

func (t *trial) steps(all ...func() error) error {
	for _, do := range all {
		if err := t.step(); err != nil {
			return err
		}
		if err := do(); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) close() error {
	s := t.store
	if t.store = nil; s == nil {
		return nil
	}
	return s.Close()
}

func (t *trial) reopen() error {
	if t.volatile {
		return nil
	}
	if err := t.close(); err != nil {
		return err
	}
	s, err := t.open(t.dir, t.options)
	if err != nil {
		return fmt.Errorf("open it again: %w", err)
	}
	t.store = s
	return nil
}

func (t *trial) noteVolatile() error {
	last, err := t.store.LastIndex()
	if err == nil && last == 0 {
		t.volatile, t.want = true, nil
	}
	return err
}

func (t *trial) setKeys() error {
	return errors.Join(t.store.SetUint64([]byte(termKey), term), t.store.Set([]byte(voteKey), []byte(vote)))
}

func (t *trial) bounds() (first, last uint64) {
	if len(t.want) == 0 {
		return 0, 0
	}
	return t.want[0].Index, t.want[len(t.want)-1].Index
}

// extend appends entries of a new term, so that they differ from any that they replace.
func (t *trial) extend() error {
	t.appends++
	_, index := t.bounds()
	logs := make([]*raft.Log, batch)
	for i := range logs {
		index++
		logs[i] = &raft.Log{Index: index, Term: t.appends, Data: fmt.Appendf(nil, "entry %d of term %d", index, t.appends)}
	}
	t.want = append(t.want, logs...)
	return t.store.StoreLogs(logs)
}

func (t *trial) fill() (err error) {
	for began := time.Now(); err == nil && len(t.want) < longLog && time.Since(began) < fillTime; {
		err = t.steps(t.extend)
	}
	return err
}

func (t *trial) deleteHead() error {
	cut := len(t.want) - 50
	return t.delete(t.want[:cut], t.want[cut:])
}

func (t *trial) deleteTail() error {
	cut := len(t.want) - 3
	return t.delete(t.want[cut:], t.want[:cut])
}

func (t *trial) deleteAll() error { return t.delete(t.want, nil) }

func (t *trial) delete(logs, keep []*raft.Log) error {
	t.truncating.Store(true)
	t.want = keep
	return t.store.DeleteRange(logs[0].Index, logs[len(logs)-1].Index)
}

// verify compares the store's bounds, entries and keys with what was written.
func (t *trial) verify() error {
	first, firstErr := t.store.FirstIndex()
	last, lastErr := t.store.LastIndex()
	if err := cmp.Or(firstErr, lastErr); err != nil {
		return err
	}
	if wantFirst, wantLast := t.bounds(); first != wantFirst || last != wantLast {
		return fmt.Errorf("it has the entries %d to %d, want %d to %d", first, last, wantFirst, wantLast)
	}
	for _, want := range t.want {
		var got raft.Log
		if err := t.store.GetLog(want.Index, &got); err != nil {
			return fmt.Errorf("read entry %d: %w", want.Index, err)
		}
		if got.Index != want.Index || got.Term != want.Term || !bytes.Equal(got.Data, want.Data) {
			return fmt.Errorf("entry %d differs from what was stored", want.Index)
		}
	}
	gotTerm, termErr := t.store.GetUint64([]byte(termKey))
	gotVote, voteErr := t.store.Get([]byte(voteKey))
	if err := cmp.Or(termErr, voteErr); err != nil {
		return fmt.Errorf("read a key of its stable store: %w", err)
	}
	if gotTerm != term || string(gotVote) != vote {
		return errors.New("a key of its stable store differs from what was stored")
	}
	return nil
}
