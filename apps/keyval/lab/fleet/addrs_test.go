package fleet

import (
	"errors"
	"slices"
	"testing"
)

// The probe is simulated, since other programs may use ports in any range.
func TestFreeAddrs(t *testing.T) {
	r := &portRange{first: firstPort, probe: func(addr string) error {
		if addr == loopback(firstPort+2) {
			return errors.New("in use")
		}
		return nil
	}}
	got, err := r.free(3)
	if want := []string{loopback(r.first + 1), loopback(r.first + 3), loopback(r.first + 4)}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	rest, err := r.free(rangeSize - 5)
	if err != nil || slices.Contains(rest, got[0]) {
		t.Errorf("got %v, %v, want the rest of the range", rest, err)
	}
	if again, err := r.free(1); err != nil || again[0] != got[0] {
		t.Errorf("after the whole range, got %v, %v, want %s", again, err, got[0])
	}
	if all, err := r.free(rangeSize - 1); err == nil {
		t.Errorf("got %d addresses, want an error: one of them is taken", len(all))
	}
}

// Processes that run at the same time have different ports.
func TestReservePorts(t *testing.T) {
	for first := map[int]bool{}; len(first) < 8; {
		r, err := reservePorts()
		if err != nil {
			t.Fatal(err)
		}
		defer r.reservation.Close()
		if first[r.first] {
			t.Fatalf("got the ports from %d twice", r.first)
		}
		if r.probe(loopback(r.first)) == nil {
			t.Errorf("the probe takes port %d for free, which the reservation listens on", r.first)
		}
		first[r.first] = true
	}
}
