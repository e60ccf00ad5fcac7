package throttle

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// slow is a writer with slow writes.
type slow time.Duration

func (s slow) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(s))
	return len(b), nil
}

func TestWriterRestsTwiceAsLongAsItWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		w := NewWriter(slow(time.Millisecond))
		for range 100 {
			time.Sleep(time.Millisecond) // the time to produce the next piece
			if n, err := w.Write([]byte("piece")); n != 5 || err != nil {
				t.Fatalf("got %d, %v", n, err)
			}
		}
		if took, want := time.Since(began), 600*time.Millisecond; took != want {
			t.Errorf("work of 200ms took %v, want %v", took, want)
		}
	})
}

func TestWriterDoesNotRestWhileUrgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		w := NewWriter(slow(time.Millisecond))
		for i := range 100 {
			w.Urgent = func() bool { return i < 90 }
			if _, err := w.Write([]byte("piece")); err != nil {
				t.Fatal(err)
			}
		}
		if took, want := time.Since(began), 120*time.Millisecond; took != want {
			t.Errorf("work of 100ms, a tenth of it not urgent, took %v, want %v", took, want)
		}
	})
}

func TestWriterReturnsErrorImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, closed := io.Pipe()
		_ = closed.CloseWithError(io.ErrUnexpectedEOF)
		w := NewWriter(closed)
		time.Sleep(time.Hour)
		began := time.Now()
		if _, err := w.Write([]byte("piece")); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("got %v", err)
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("the error took %v", took)
		}
	})
}

func TestWriterDoesNotRestForASlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		w := NewWriter(slow(time.Minute))
		if _, err := w.Write([]byte("piece")); err != nil {
			t.Fatal(err)
		}
		if took, want := time.Since(began), time.Minute+maxSleep; took != want {
			t.Errorf("took %v, want %v", took, want)
		}
	})
}
