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
