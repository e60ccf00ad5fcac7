package bytesize

import (
	"math"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "5000": 5000, "7B": 7, "64KiB": 64 << 10, "1GiB": 1 << 30, "3TiB": 3 << 40,
		"1.5MiB": 3 << 19, "512Mi": 512 << 20, "0.25Gi": 1 << 28, "1.1KiB": 1127, "0.0001KiB": 1, "010": 10, "512mib": 512 << 20, "2GIB": 2 << 30,
		"9223372036854775807": math.MaxInt64, "8388608TiB": math.MaxInt64, "99999999999999999999GiB": math.MaxInt64,
	} {
		if got, err := Parse(text); got != want || err != nil {
			t.Errorf("%s: got %d, %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "MiB", "-4", "+4", "1.5", "1.5B", ".5GiB", "1.GiB", "1e3KiB", "1i", "64MB", "64 MiB", "64m", "0x10"} {
		if got, err := Parse(text); err == nil {
			t.Errorf("%q: got %d, want an error", text, got)
		}
	}
}

func TestFormat(t *testing.T) {
	for n, want := range map[int64]string{
		0: "0B", 1023: "1023B", 1 << 10: "1KiB", 1536: "1.5KiB", 64 << 20: "64MiB", 5 << 40: "5TiB",
	} {
		if got := Format(n); got != want {
			t.Errorf("%d: got %s, want %s", n, got, want)
		}
	}
}

// A bound shown to users must itself be accepted.
func TestExact(t *testing.T) {
	for n, want := range map[int64]string{
		0: "0B", 1023: "1023B", 1536: "1536B", 64 << 20: "64MiB", 2047 << 20: "2047MiB", 1 << 31: "2GiB",
	} {
		if got := Exact(n); got != want {
			t.Errorf("%d: got %s, want %s", n, got, want)
		}
		if back, err := Parse(Exact(n)); back != n || err != nil {
			t.Errorf("%d is read as %d, %v", n, back, err)
		}
	}
}
