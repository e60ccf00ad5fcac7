package archive

import (
	"slices"
	"testing"
)

func TestWithout(t *testing.T) {
	const bits = 7
	set := func(mask int) (s periods) {
		for i := range int64(bits) {
			if mask>>i&1 != 0 {
				s = s.with(period{i, i})
			}
		}
		return s
	}
	for a := range 1 << bits {
		for b := range 1 << bits {
			if got := set(a).without(set(b)...); !slices.Equal(got, set(a&^b)) {
				t.Fatalf("%b without %b: got %d, want %d", a, b, got, set(a&^b))
			}
		}
	}
}
