package inflight

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A Tag identifies one attempt to forward a write. The zero value means none.
type Tag struct {
	Origin uint64 // random for each run of a node, so a restarted node or a copy repeats no tag
	Number uint64
	Term   uint64 // the only term in which the write is valid
}

// Mark puts t on c.
func (t Tag) Mark(c *pb.Command) { c.TagOrigin, c.TagNumber, c.TagTerm = t.Origin, t.Number, t.Term }

// Header carries a tag to the leader, which must either put it on the command or refuse the request.
const Header = "Keyval-Write-Tag"

const (
	fieldPrefix = "\n" + Header + ": "
	tagBytes    = 3 * 8
	fieldBytes  = len(fieldPrefix) + 2*tagBytes
)

func (t Tag) appendField(fields []byte) []byte {
	var b [tagBytes]byte
	binary.BigEndian.PutUint64(b[:], t.Origin)
	binary.BigEndian.PutUint64(b[8:], t.Number)
	binary.BigEndian.PutUint64(b[16:], t.Term)
	return hex.AppendEncode(append(fields, fieldPrefix...), b[:])
}

// Parse parses the value of [Header].
func Parse(text []byte) (t Tag, ok bool) {
	var b [tagBytes]byte
	if len(text) != 2*tagBytes {
		return Tag{}, false
	}
	if _, err := hex.Decode(b[:], text); err != nil {
		return Tag{}, false
	}
	t = Tag{binary.BigEndian.Uint64(b[:]), binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])}
	return t, t.Origin != 0 && t.Term != 0
}

// Cut reverses [Attempt.Prepend]. It removes nothing unless the first field is a valid tag.
func Cut(fields []byte) (t Tag, rest []byte) {
	if after, found := bytes.CutPrefix(fields, []byte(fieldPrefix)); found {
		text, _, _ := bytes.Cut(after, []byte("\n"))
		if t, ok := Parse(text); ok {
			return t, fields[fieldBytes:]
		}
	}
	return Tag{}, fields
}

type tagKey struct{}

// NewContext returns a context that carries the tag of a forwarded call to where its API proposes it.
func NewContext(ctx context.Context, t Tag) context.Context {
	if t == (Tag{}) {
		return ctx
	}
	return context.WithValue(ctx, tagKey{}, t)
}

// FromContext returns the tag that ctx carries, if any.
func FromContext(ctx context.Context) (t Tag, ok bool) {
	t, ok = ctx.Value(tagKey{}).(Tag)
	return t, ok
}
