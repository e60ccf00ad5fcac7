package kit

import (
	"slices"
	"testing"
)

func TestShrink(t *testing.T) {
	steps := make([]int, 100)
	for i := range steps {
		steps[i] = i
	}
	has := slices.Contains[[]int]
	for name, c := range map[string]struct {
		fails func([]int) bool
		want  []int
	}{
		"three steps":     {func(s []int) bool { return has(s, 0) && has(s, 41) && has(s, 99) }, []int{0, 41, 99}},
		"any step":        {func([]int) bool { return true }, []int{0}},
		"does not repeat": {func([]int) bool { return false }, steps},
		"5 needs 7":       {func(s []int) bool { return has(s, 4) && (!has(s, 5) || has(s, 7)) }, []int{4}},
	} {
		if got := Shrink(steps, 1000, c.fails); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}

	calls := 0
	got := Shrink(steps, 3, func(s []int) bool { calls++; return has(s, 70) })
	if calls != 3 || !has(got, 70) || len(got) > 50 {
		t.Errorf("3 tries: got %v after %d calls, want at most 50 steps that include 70", got, calls)
	}
}
