package pooled

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// Buffers keep their contents while they grow, and while others take and release memory.
func TestBuffersAreIndependent(t *testing.T) {
	var buffers [8]Buffer
	var want [len(buffers)][]byte
	r := rand.New(rand.NewPCG(1, 2))
	for step := range 5000 {
		if i := r.IntN(len(buffers)); r.IntN(4) == 0 {
			buffers[i].Release()
			want[i] = nil
		} else {
			p := bytes.Repeat([]byte{byte(step)}, r.IntN(1<<r.IntN(12)))
			buffers[i].Append(p)
			want[i] = append(want[i], p...)
		}
		for i := range buffers {
			if got := buffers[i].Bytes(); !bytes.Equal(got, want[i]) || cap(got) > 2*len(got) {
				t.Fatalf("step %d: buffer %d has %d bytes in %d, want the %d appended ones in at most twice that", step, i, len(got), cap(got), len(want[i]))
			}
		}
	}
}
