package transporttest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing/iotest"

	"github.com/hashicorp/raft"
)

func snapshotRules() []Rule {
	return []Rule{
		{Name: "snapshot-size", Description: "the sender reads at most Size bytes, and the receiver gets io.EOF after them", Reason: "Raft reads until io.EOF, and refuses a snapshot of another size.", Source: promised, check: snapshotSize},
		{Name: "snapshot-streamed", Description: "a snapshot is streamed, so that the receiver reads it while it is being sent", Reason: "A further copy of a snapshot may fit neither in memory nor on the disk.", Source: promised, check: snapshotStreamed},
		{Name: "snapshot-closed", Description: "Close unblocks the receiver of a stalled snapshot", Reason: "Raft's main loop reads the snapshot, and a node must shut down promptly.", Source: promised, check: snapshotClosed},
		{Name: "snapshot-fails", Description: "the sender gets an error if the snapshot's reader fails or ends early, with the reader's text", Reason: "The text tells the operator that the leader's disk has failed.", Source: promised, waits: true, check: snapshotFails},
	}
}

// A tape is a snapshot of any size that uses no memory. It repeats with a period that
// matches no buffer size.
type tape struct{ at, end int64 }

var loop = sync.OnceValue(func() []byte {
	b := make([]byte, 65_537)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
})

// next is some of what comes now, at most n bytes of it.
func (t *tape) next(n int) []byte {
	b := loop()
	b = b[t.at%int64(len(b)):]
	return b[:min(int64(len(b)), int64(n), t.end-t.at)]
}

func (t *tape) Read(p []byte) (int, error) {
	if t.at == t.end {
		return 0, io.EOF
	}
	n := copy(p, t.next(len(p)))
	t.at += int64(n)
	return n, nil
}

// Write checks that what it is given is what the tape has.
func (t *tape) Write(p []byte) (int, error) {
	for left := p; len(left) > 0; {
		want := t.next(len(left))
		if len(want) == 0 || !bytes.Equal(left[:len(want)], want) {
			return 0, fmt.Errorf("the snapshot differs in the %d bytes at offset %d", len(want), t.at)
		}
		t.at += int64(len(want))
		left = left[len(want):]
	}
	return len(p), nil
}

// takeSnapshot reads and checks a snapshot as Raft does, and says what is wrong
// with it in an error.
func takeSnapshot(rpc raft.RPC) {
	want := &tape{end: rpc.Command.(*raft.InstallSnapshotRequest).Size}
	_, err := io.Copy(want, rpc.Reader)
	if err == nil && want.at != want.end {
		err = fmt.Errorf("got %d of %d bytes", want.at, want.end)
	}
	rpc.Respond(&raft.InstallSnapshotResponse{Success: err == nil}, err)
}

func (n *node) install(to *node, size int64, data io.Reader) error {
	var resp raft.InstallSnapshotResponse
	err := n.ask(to, &raft.InstallSnapshotRequest{Size: size}, &resp, data)
	if err == nil && !resp.Success {
		err = errors.New("the response does not report success")
	}
	return err
}

func snapshotSize(l *lab) error {
	const size, rest = 100_000, "what follows"
	a, b, err := l.pair(takeSnapshot)
	if err != nil {
		return err
	}
	data := io.MultiReader(&tape{end: size}, strings.NewReader(rest))
	if err := a.install(b, size, data); err != nil {
		return err
	}
	if got, err := io.ReadAll(data); err != nil || string(got) != rest {
		return fmt.Errorf("data left in the reader: got %q, error %v, want %q", got, err, rest)
	}
	return nil
}

// snapshotStreamed has a reader whose second half comes only when the other side
// has read from the first.
func snapshotStreamed(l *lab) error {
	const half = 2 << 20 // more than is buffered on the way
	var arrived, heldBack atomic.Bool
	a, b, err := l.pair(func(rpc raft.RPC) {
		var first [1]byte
		if _, err := io.ReadFull(rpc.Reader, first[:]); err != nil {
			rpc.Respond(&raft.InstallSnapshotResponse{}, err)
			return
		}
		arrived.Store(true)
		rpc.Reader = io.MultiReader(bytes.NewReader(first[:]), rpc.Reader)
		takeSnapshot(rpc)
	})
	if err != nil {
		return err
	}
	all := &tape{end: 2 * half}
	waiting := readerFunc(func([]byte) (int, error) {
		l.poll(arrived.Load)
		heldBack.Store(!arrived.Load())
		return 0, io.EOF
	})
	err = a.install(b, 2*half, io.MultiReader(io.LimitReader(all, half), waiting, all))
	if heldBack.Load() {
		return errors.New("the sender has read 2 MiB of a snapshot, and the receiver has got none of it: pass the data on as it arrives")
	}
	return err
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func snapshotClosed(l *lab) error {
	read := make(chan error, 1)
	begun := newSignal()
	a, b, err := l.pair(func(rpc raft.RPC) {
		begun.give()
		_, err := io.Copy(io.Discard, rpc.Reader)
		read <- err
	})
	if err != nil {
		return err
	}
	go func() {
		stuck := readerFunc(func([]byte) (int, error) { <-l.over; return 0, io.EOF })
		_ = a.install(b, 1<<20, io.MultiReader(&tape{end: 1 << 19}, stuck)) // it fails
	}()
	l.await(begun)
	if err := b.stop(); err != nil {
		return err
	}
	select {
	case err := <-read:
		if err == nil {
			return errors.New("the receiver got io.EOF in the middle of the snapshot, want an error")
		}
	case <-l.over: // the check has timed out
	}
	return nil
}

var errDiskGone = errors.New("the disk is gone")

func snapshotFails(l *lab) error {
	// The sender may wait for its deadline, which raft.NetworkTransport extends for each 256 KiB.
	const size = 200 << 10
	for _, end := range []error{io.EOF, errDiskGone} {
		a, b, err := l.pair(answer)
		if err != nil {
			return err
		}
		data := io.MultiReader(&tape{end: size / 2}, iotest.ErrReader(end))
		switch sent := a.ask(b, &raft.InstallSnapshotRequest{Size: size}, new(raft.InstallSnapshotResponse), data); {
		case sent == nil:
			return fmt.Errorf("got no error after the reader returned %q", end)
		case errors.Is(end, errDiskGone) && !contains(sent, end.Error()):
			return fmt.Errorf("got %q, want an error with %q", sent, end)
		}
	}
	return nil
}
