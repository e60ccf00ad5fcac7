package raftguard

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// fullDisk cannot save a number.
type fullDisk struct{ Store }

func (fullDisk) SetUint64([]byte, uint64) error { return errors.New("no space left") }

func TestStorePanic(t *testing.T) {
	fault(t, func(l *lab) (panics bool) {
		store := raft.NewInmemStore()
		if err := l.start("node", setup{store: store}, "node").stop(); err != nil {
			l.Fatal(err)
		}
		defer func() { panics = recover() != nil }()
		if _, err := l.tryStart("node", setup{store: fullDisk{store}}); err == nil {
			l.Error("it started")
		}
		return false
	})
}
