package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/forkbikash/keyval/core/command"
)

// Decoding in parallel yields the same state, and the same first error, as decoding sequentially.
func TestRestoreInParallel(t *testing.T) {
	s, random := New(), rand.NewChaCha8([32]byte{})
	value := make([]byte, 2000)
	for i := range 3 * batchBytes / 1000 {
		_, _ = random.Read(value) // never fails
		applyAll(t, s, command.Write(command.Put(fmt.Appendf(nil, "key%05d", i*7%2500), value)))
	}
	applyAll(t, s, command.Compact(2400))
	good := snapshotOf(t, s)
	flipped := func(at ...int) []byte {
		b := bytes.Clone(good)
		for _, i := range at {
			b[i] ^= 1
		}
		return b
	}
	for name, bad := range map[string][]byte{
		"two batches damaged": flipped(batchBytes*3/2, batchBytes*5/2),
		"damaged, then cut":   flipped(batchBytes / 2)[:2*batchBytes],
		"cut":                 good[:len(good)/2],
		"trailer damaged":     flipped(len(good) - 1),
		"a byte more":         append(bytes.Clone(good), 0),
	} {
		want := Verify(bytes.NewReader(bad))
		if _, err := restoreAhead(bytes.NewReader(bad), nil, bulkKeys, 3); want == nil || fmt.Sprint(err) != want.Error() {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
	for _, batches := range []int{1, 3, maxBatches} {
		got, err := restoreAhead(bytes.NewReader(good), nil, bulkKeys, batches)
		if err != nil {
			t.Fatal(err)
		}
		if checkInside(t, got); !bytes.Equal(snapshotOf(t, got), good) {
			t.Errorf("with %d batches, the restored state has another snapshot", batches)
		}
	}
}
