package checksum

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"testing/iotest"
)

func random(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func framed(writes ...[]byte) []byte {
	var b bytes.Buffer
	w := NewWriter(&b)
	for _, p := range writes {
		_, _ = w.Write(p)
	}
	return b.Bytes()
}

func TestRoundTrip(t *testing.T) {
	for _, size := range []int{0, 1, minBuffer - headerLen, maxData, maxData + 1, maxBatch + 1} {
		data := random(size)
		for name, arrive := range map[string]func(io.Reader) io.Reader{
			"in halves": iotest.HalfReader, "by the byte": iotest.OneByteReader, "with the end": iotest.DataErrReader,
		} {
			got, err := io.ReadAll(NewReader(arrive(bytes.NewReader(framed(data, nil, data)))))
			if err != nil || !bytes.Equal(got, slices.Concat(data, data)) {
				t.Errorf("twice %d bytes, %s: got %d bytes, %v", size, name, len(got), err)
			}
		}
	}
}

func TestRoundTripOverTCP(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	data := random(2*maxBatch + maxData + 1)
	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = NewWriter(c).Write(data)
			c.Close()
		}
	}()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if got, err := io.ReadAll(NewReader(c)); err != nil || !bytes.Equal(got, data) {
		t.Errorf("got %d bytes, %v, want the %d that were sent", len(got), err, len(data))
	}
}

// The reader must not ask for more bytes, as it would if it trusted a damaged size.
func TestDetectsEveryFlippedBit(t *testing.T) {
	first, second := []byte("intact"), []byte("amount=100")
	for bit := range 8 * (headerLen + len(second)) {
		stream := framed(first, second)
		stream[headerLen+len(first)+bit/8] ^= 1 << (bit % 8)
		r := NewReader(io.MultiReader(bytes.NewReader(stream), iotest.ErrReader(errors.New("it would wait here"))))
		if got, err := io.ReadAll(r); !errors.Is(err, ErrDamaged) || !bytes.Equal(got, first) {
			t.Errorf("bit %d: got %q, %v, want %q, %v", bit, got, err, first, ErrDamaged)
		}
		if n, err := r.Read(make([]byte, 1)); n > 0 || !errors.Is(err, ErrDamaged) {
			t.Errorf("bit %d, the next read: got %d, %v, want %v", bit, n, err, ErrDamaged)
		}
	}
}

func TestDetectsMisplacedBytes(t *testing.T) {
	stream := framed([]byte("a"), []byte("b"))
	a, b := stream[:headerLen+1], stream[headerLen+1:]
	for name, tt := range map[string]struct {
		stream []byte
		want   error
	}{
		"a lost frame":     {b, ErrDamaged},
		"a repeated frame": {slices.Concat(a, a), ErrDamaged},
		"half a frame":     {stream[:len(stream)-1], io.ErrUnexpectedEOF},
	} {
		if _, err := io.ReadAll(NewReader(bytes.NewReader(tt.stream))); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", name, err, tt.want)
		}
	}
}

// net/http interrupts a read with a deadline, and then reads on.
func TestReadContinuesAfterTimeout(t *testing.T) {
	r := NewReader(iotest.TimeoutReader(iotest.OneByteReader(bytes.NewReader(framed([]byte("data"))))))
	if _, err := io.ReadAll(r); !errors.Is(err, iotest.ErrTimeout) {
		t.Fatalf("got %v, want %v", err, iotest.ErrTimeout)
	}
	if got, err := io.ReadAll(r); err != nil || string(got) != "data" {
		t.Errorf("got %q, %v, want data", got, err)
	}
}

func FuzzReader(f *testing.F) {
	f.Add(framed([]byte("one"), []byte("two")))
	f.Add([]byte{Marker, 0xff, 0xff, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, stream []byte) {
		if got, _ := io.ReadAll(NewReader(bytes.NewReader(stream))); len(got) > max(0, len(stream)-headerLen) {
			t.Errorf("got %d bytes out of %d", len(got), len(stream))
		}
	})
}
