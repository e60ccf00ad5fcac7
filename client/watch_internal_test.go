package client

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

// pieces is an event source that overwrites each piece with the next.
type pieces struct {
	text   string
	buffer []byte
}

func (p *pieces) Next() ([]byte, error) {
	if p.text == "" {
		return nil, io.EOF
	}
	n := copy(p.buffer, p.text)
	p.text = p.text[n:]
	return p.buffer[:n], nil
}

func (*pieces) Close() {}

func TestMessagesSpanPieces(t *testing.T) {
	const text = "id: 1\nevent: progress\ndata: {}\n\n: a comment\n\nid: 2.1\r\nevent: put\r\ndata: first\r\n\r\n" +
		"data: second, which is longer\nevent:put\nid:2\n\nevent: error\ndata: why\n\nid: 3\nevent: put\ndata: truncated\n"
	want := []string{"1 progress {}", "2.1 put first", "2 put second, which is longer", " error why"}
	for size := 1; size <= len(text); size++ {
		ms := messages{from: &pieces{text, make([]byte, size)}}
		var got []string
		m, err := ms.next()
		for ; err == nil; m, err = ms.next() {
			got = append(got, strings.Join([]string{string(m.id), m.event, string(m.data)}, " "))
		}
		if !slices.Equal(got, want) || !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("in pieces of %d bytes: got %q, %v, want %q", size, got, err, want)
		}
	}
}

// After one long line, the next needs no copies to grow, but a watch that waits holds no memory.
func TestMessagesExpectLongLines(t *testing.T) {
	const size = 100_000
	long := "event: put\ndata: " + strings.Repeat("v", size) + "\n\n"
	for rest, reserves := range map[string]bool{"": false, "event: put\ndata: v": true} {
		source := &pieces{long, make([]byte, 1000)}
		ms := messages{from: source}
		if _, err := ms.next(); err != nil {
			t.Fatal(err)
		}
		source.text = rest
		_, _ = ms.next() // it is truncated
		if got := cap(ms.joined.Bytes()); got >= size != reserves {
			t.Errorf("after %q, it holds %d bytes; want room for a long line: %v", rest, got, reserves)
		}
	}
}
