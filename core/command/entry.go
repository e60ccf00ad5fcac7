package command

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Version is the newest entry version that this build writes. It reads all from 1
// on. What they change is said where the state machine asks for them.
const Version = 6

// firstVersion is what every release reads.
const firstVersion = 1

var (
	// ErrUnknownVersion says that an entry, or a command in it, was written by a
	// newer release. The node must stop: to skip it would make replicas differ.
	ErrUnknownVersion = errors.New("log entry was written by a newer version of keyval: upgrade this node")

	// ErrTooNew says that a command is of a version that the cluster does not use yet:
	// some member could not apply it.
	ErrTooNew = errors.New("a member of the cluster runs an older release, which does not know this: upgrade all nodes first")

	// ErrCorrupt says that an entry is not one that keyval wrote.
	ErrCorrupt = errors.New("log entry is not a keyval command")
)

// Append adds c to an entry and returns the extended buffer. An empty one it begins,
// in the version that every release reads; for another, entry is that version in one
// byte. On an error, entry is as it was.
//
// What the entry's version does not have yet is left out of c, where c without it is the
// command that older releases write. For any other command of a newer version the error is
// [ErrTooNew].
func Append(entry []byte, c *pb.Command) ([]byte, error) {
	b := entry
	if len(b) == 0 {
		b = append(b, firstVersion)
	}
	if b[0] < 2 && c.GetEarliestAnswer() != 0 {
		c = proto.CloneOf(c)
		c.EarliestAnswer = 0
	}
	if b[0] < 5 {
		c = beforeVersion5(c)
	}
	if b[0] < since(c) {
		return entry, ErrTooNew
	}
	b = protowire.AppendTag(b, 1, protowire.BytesType)
	if s, ok := plainSizes(c); ok {
		return appendPlain(protowire.AppendVarint(b, uint64(s.command)), c, s), nil
	}
	b = protowire.AppendVarint(b, uint64(proto.Size(c)))
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, c)
	if err != nil {
		return entry, err
	}
	return b, nil
}

// Size is the number of bytes that c adds to an entry.
func Size(c *pb.Command) int {
	s, ok := plainSizes(c)
	if !ok {
		s.command = proto.Size(c)
	}
	return protowire.SizeTag(1) + protowire.SizeBytes(s.command)
}

// VersionOf returns the version of an entry that can be decoded.
func VersionOf(entry []byte) uint32 { return uint32(entry[0]) }

// Decode reads an entry. Its errors wrap [ErrUnknownVersion] or [ErrCorrupt].
// The commands share memory with b.
func Decode(b []byte) ([]*pb.Command, error) { return new(Decoder).Decode(b) }

// Decoder reads one entry after the other. The zero value is ready.
type Decoder struct {
	commands []*pb.Command
	plain    []*plain
}

// Decode is the function Decode, but for what it returns: that is valid until the
// next call.
func (d *Decoder) Decode(b []byte) ([]*pb.Command, error) {
	if len(b) == 0 {
		return nil, fmt.Errorf("%w: it is empty", ErrCorrupt)
	}
	if b[0] < firstVersion || b[0] > Version {
		return nil, fmt.Errorf("%w (entry version %d, this build knows up to %d)", ErrUnknownVersion, b[0], Version)
	}
	d.commands = d.commands[:0]
	plain := 0
	for entry := (fields{rest: b[1:]}); len(entry.rest) > 0; {
		if !entry.next(1, protowire.BytesType) {
			return nil, unknownField(entry.rest)
		}
		c := entry.bytes(1)
		if entry.bad {
			return nil, fmt.Errorf("%w: it is cut short", ErrCorrupt)
		}
		if plain == len(d.plain) {
			d.plain = append(d.plain, newPlain())
		}
		if p := d.plain[plain]; p.read(c) {
			d.commands = append(d.commands, &p.command)
			plain++
			continue
		}
		other, err := decode(c)
		if err != nil {
			return nil, fmt.Errorf("command %d: %w", len(d.commands)+1, err)
		}
		d.commands = append(d.commands, other)
	}
	return d.commands, nil
}

// unknownField is the error of an entry that goes on with something else than a
// command.
func unknownField(b []byte) error {
	if _, _, n := protowire.ConsumeField(b); n < 0 {
		return fmt.Errorf("%w: %v", ErrCorrupt, protowire.ParseError(n))
	}
	return ErrUnknownVersion
}

// decode reads a command of any kind.
func decode(b []byte) (*pb.Command, error) {
	c := &pb.Command{}
	if err := proto.Unmarshal(b, c); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrCorrupt, err)
	}
	// What this release never writes: a newer one did.
	if HasUnknown(c) {
		return nil, ErrUnknownVersion
	}
	return c, nil
}

// HasUnknown reports whether m holds, at any depth, something that this build
// does not know: a field, the chosen one of several, or an enumeration's value.
func HasUnknown(m proto.Message) bool {
	return holdsUnknown(m.ProtoReflect())
}

func hasUnknown(m proto.Message) bool {
	return len(m.ProtoReflect().GetUnknown()) > 0
}

func holdsUnknown(m protoreflect.Message) bool {
	found := len(m.GetUnknown()) > 0 || missingOneof(m)
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case found || field.IsMap():
		case field.Enum() != nil && field.IsList():
			for i := range v.List().Len() {
				found = found || field.Enum().Values().ByNumber(v.List().Get(i).Enum()) == nil
			}
		case field.Enum() != nil:
			found = field.Enum().Values().ByNumber(v.Enum()) == nil
		case field.Message() == nil:
		case field.IsList():
			for i := range v.List().Len() {
				found = found || holdsUnknown(v.List().Get(i).Message())
			}
		default:
			found = holdsUnknown(v.Message())
		}
		return !found
	})
	return found
}

// missingOneof is true when one of several fields should be there, and is not.
func missingOneof(m protoreflect.Message) bool {
	oneofs := m.Descriptor().Oneofs()
	for i := range oneofs.Len() {
		if o := oneofs.Get(i); !o.IsSynthetic() && m.WhichOneof(o) == nil {
			return true
		}
	}
	return false
}
