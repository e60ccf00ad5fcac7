package fsm

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/s2"
)

// repetitive returns n bytes whose literals and copies have all the lengths and offsets that s2 encodes differently.
func repetitive(random *rand.Rand, n int) []byte {
	b := []byte{0}
	for len(b) < n {
		length, offset := 1+random.IntN(1<<random.IntN(19)), 1+random.IntN(min(len(b), 1<<random.IntN(20)))
		for fresh := random.IntN(3) == 0; length > 0; length-- {
			if b = append(b, b[len(b)-offset]); fresh {
				b[len(b)-1] = byte(random.Uint32())
			}
		}
	}
	return b[:n]
}

func TestUnpacksAnyPrefix(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 60 {
		plain := repetitive(random, 2<<(i%20))
		//nolint:staticcheck // see [Value.pack]
		for _, block := range [][]byte{s2.Encode(nil, plain), s2.EncodeBetter(nil, plain)} {
			for _, n := range []int{1, 1 + random.IntN(len(plain)), len(plain)} {
				if got := appendUnpacked([]byte("head"), block, 4+n); !bytes.Equal(got[4:], plain[:n]) {
					t.Fatalf("value %d: the first %d of %d bytes differ", i, n, len(plain))
				}
			}
		}
	}
}

// The end of the packed value is cut off, so unpacking it would panic.
func TestComparisonUnpacksOnlyWhatDecidesIt(t *testing.T) {
	plain := append([]byte(text(0, 1<<16)), bytes.Repeat(randomBytes(1000), 100)...)
	v, _ := ValueOf(plain).pack(new([]byte))
	v.data = v.data[:len(v.data)-100]
	other := bytes.Clone(plain)
	other[1000]++
	w, _ := ValueOf(other).pack(new([]byte))
	if got := [...]int{v.Compare(ValueOf(plain[:50])), v.Compare(ValueOf(other)), w.Compare(v)}; got != [...]int{1, -1, 1} {
		t.Errorf("got %d, want 1, -1 and 1", got)
	}
}

func TestCompareFindsADifferenceAnywhere(t *testing.T) {
	plain := []byte(text(0, 10_000))
	v, _ := ValueOf(plain).pack(new([]byte))
	for _, at := range []int{0, 31, 32, 33, 511, 512, 513, 8191, 8192, 9999} {
		other := bytes.Clone(plain)
		other[at]++
		w, _ := ValueOf(other).pack(new([]byte))
		if got := [...]int{v.Compare(w), ValueOf(other).Compare(v), v.Compare(ValueOf(plain[:at])), v.Compare(ValueOf(plain))}; got != [...]int{-1, 1, 1, 0} {
			t.Errorf("byte %d: got %d, want -1, 1, 1 and 0", at, got)
		}
	}
}
