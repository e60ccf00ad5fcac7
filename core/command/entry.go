package command

import (
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/internal/format"
)

var (
	// ErrUnknownVersion means that an entry, or a command in it, was written by a newer release.
	// The node must stop, because skipping the entry would make replicas diverge.
	ErrUnknownVersion = errors.New("log entry was written by a newer version of keyval: upgrade this node")

	// ErrTooNew means that a command needs a version that the cluster does not use yet, because
	// some member could not apply it, or holds the format.
	ErrTooNew = errors.New("a member of the cluster runs an older release that does not support this, or holds that release's format: " +
		"upgrade all nodes first, and restart them without -max-format, which makes the upgrade final")

	// ErrCorrupt means that an entry is not one that keyval wrote.
	ErrCorrupt = errors.New("log entry is not a keyval command")

	errTruncated = fmt.Errorf("%w: it is truncated", ErrCorrupt)
)

// Append adds c to an entry and returns the extended buffer. An empty entry is started in the
// version that every release reads; to use another version, pass it as a one-byte entry. On error,
// entry is unchanged.
//
// Fields that are newer than the entry's version are omitted if c without them is the command that
// older releases write. For any other newer command, the error is [ErrTooNew].
func Append(entry []byte, c *pb.Command) ([]byte, error) {
	b := entry
	if len(b) == 0 {
		b = append(b, firstVersion)
	}
	start, needed := len(b), format.NewestInEntries() // at most
	b = protowire.AppendTag(b, 1, protowire.BytesType)
	if s, ok := plainSizes(c); ok {
		b, needed = appendPlain(protowire.AppendVarint(b, uint64(s.command)), c, s), plainVersion
	} else {
		var err error
		b = protowire.AppendVarint(b, uint64(proto.Size(c)))
		if b, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(b, c); err != nil {
			return entry, err
		}
	}
	if VersionOf(b) >= needed {
		return b, nil
	}
	b, fits := commandSchema().appendFitted(b[:start], b[start:], VersionOf(b))
	if !fits {
		return entry, ErrTooNew
	}
	return b, nil
}

const (
	// timeVersion is the first version whose entries have a time.
	timeVersion = 8
	// maxTime is the end of the year 9998 in Unix milliseconds. RFC 3339 cannot express much more.
	maxTime = 253_370_764_799_999
)

// AppendTime completes an entry with the time at which it is proposed, if its version has one.
func AppendTime(entry []byte, t time.Time) []byte {
	if entry[0] < timeVersion {
		return entry
	}
	return appendNumber(entry, 2, uint64(min(max(0, t.UnixMilli()), maxTime))) //nolint:forbidigo // the history shows wall-clock times
}

// Size returns the number of bytes that c adds to an entry.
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

// Decoder decodes a sequence of entries, reusing its memory. The zero value is ready to use.
type Decoder struct {
	commands []*pb.Command
	plain    pool[plain]
	steps    pool[plainStep]
	time     int64
}

// Time returns when the entry that was last decoded was proposed, or zero if it does not say.
func (d *Decoder) Time() time.Time {
	if d.time == 0 {
		return time.Time{}
	}
	return time.UnixMilli(d.time) //nolint:forbidigo // the history shows wall-clock times
}

// Decode is like the function [Decode], but its result is valid only until the next call.
func (d *Decoder) Decode(b []byte) ([]*pb.Command, error) {
	if len(b) == 0 {
		return nil, fmt.Errorf("%w: it is empty", ErrCorrupt)
	}
	if b[0] < firstVersion || b[0] > Version {
		return nil, fmt.Errorf("%w (entry version %d, this build knows up to %d)", ErrUnknownVersion, b[0], Version)
	}
	d.commands, d.time = d.commands[:0], 0
	d.plain.used, d.steps.used = 0, 0
	for entry := (fields{rest: b[1:]}); len(entry.rest) > 0; {
		if b[0] >= timeVersion && entry.next(2, protowire.VarintType) {
			if d.time = int64(min(entry.number(2), maxTime)); entry.bad {
				return nil, errTruncated
			}
			continue
		}
		if !entry.next(1, protowire.BytesType) {
			return nil, unknownField(entry.rest)
		}
		c := entry.bytes(1)
		if entry.bad {
			return nil, errTruncated
		}
		if p := d.plain.next(); p.read(c, &d.steps) {
			d.commands = append(d.commands, &p.command)
			continue
		}
		d.plain.used--
		other, err := decode(c)
		if err != nil {
			return nil, fmt.Errorf("command %d: %w", len(d.commands)+1, err)
		}
		d.commands = append(d.commands, other)
	}
	return d.commands, nil
}

// unknownField returns the error for an entry that holds something other than a command.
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
	// This release never writes unknown fields, so a newer one did.
	if !commandSchema().covers(b) && HasUnknown(c) {
		return nil, ErrUnknownVersion
	}
	return c, nil
}
