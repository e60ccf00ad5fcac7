package boltfile

import (
	"errors"
	"syscall"
	"testing"

	bolterrors "go.etcd.io/bbolt/errors"
)

func TestWriterStopsAfterFailure(t *testing.T) {
	var w Writer
	for _, want := range []error{nil, bolterrors.ErrKeyRequired, bolterrors.ErrKeyTooLarge, nil, syscall.EIO} {
		if err := w.Do(func() error { return want }); !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	if err := w.Do(func() error { return nil }); !errors.Is(err, syscall.EIO) {
		t.Errorf("after a failure: got %v, want %v", err, syscall.EIO)
	}
}
