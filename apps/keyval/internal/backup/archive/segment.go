package archive

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/forkbikash/keyval/client/api"
)

// A segment is segmentMagic and its records, compressed with zstd, which adds a checksum. A record is
//
//	term, uvarint | type, uvarint | the state's checksum or 0, uvarint | length, uvarint | data
//
// The indexes follow from the segment's name.
const segmentMagic = "keyvalLG\x01"

const (
	// A segment ends with the response by which it reaches segmentBytes before compression.
	segmentBytes = 2 << 20
	// maxSegmentBytes leaves room for the largest entry.
	maxSegmentBytes = 128 << 20
)

// A record is a log entry in a segment.
type record struct {
	api.LogEntry
	checksum uint64 // of the members' state after the entry; 0 if unknown
}

func (r record) appendTo(b []byte) []byte {
	for _, n := range []uint64{r.Term, uint64(r.Type), r.checksum, uint64(len(r.Data))} {
		b = binary.AppendUvarint(b, n)
	}
	return append(b, r.Data...)
}

// entryHash identifies an entry. The term alone does not: copies of a cluster reach the same terms.
func entryHash(e api.LogEntry) uint64 {
	h := sha256.New()
	h.Write(fmt.Appendf(nil, "%d %d %d ", e.Index, e.Term, e.Type))
	h.Write(e.Data)
	return binary.BigEndian.Uint64(h.Sum(nil))
}

var errTruncated = errors.New("a record is truncated")

// parseSegment returns the records of a decompressed segment. They share its memory.
func parseSegment(o *object, b []byte) (records []record, err error) {
	b, ok := bytes.CutPrefix(b, []byte(segmentMagic))
	if !ok {
		return nil, errors.New("it is not a segment, or is from a newer release")
	}
	index := o.after
	for len(b) > 0 && index < o.last {
		var r record
		var kind, length uint64
		for _, field := range []*uint64{&r.Term, &kind, &r.checksum, &length} {
			var n int
			if *field, n = binary.Uvarint(b); n <= 0 {
				return nil, errTruncated
			}
			b = b[n:]
		}
		if length > uint64(len(b)) {
			return nil, errTruncated
		}
		index++
		r.Index, r.Type, r.Data = index, uint8(kind), b[:length]
		records, b = append(records, r), b[length:]
	}
	if len(b) > 0 || index != o.last || o.hasEntries() && entryHash(records[len(records)-1].LogEntry) != o.hash {
		return nil, errors.New("its entries do not match its name")
	}
	return records, nil
}

func newCompressor() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
}

// A segmentDecoder reuses its memory. The zero value is ready to use.
type segmentDecoder struct {
	zstd   *zstd.Decoder
	buffer []byte
}

// decode returns the records of a compressed segment, which are valid until the next call.
func (d *segmentDecoder) decode(o *object, data []byte) (records []record, err error) {
	if d.zstd == nil {
		if d.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxSegmentBytes)); err != nil {
			return nil, err
		}
	}
	if d.buffer, err = d.zstd.DecodeAll(data, d.buffer[:0]); err != nil {
		return nil, fmt.Errorf("it is damaged: %w", err)
	}
	return parseSegment(o, d.buffer)
}

// recipients are the public keys to which objects are encrypted. Without any, objects are plain.
type recipients struct {
	keys []age.Recipient
	hash uint64
}

func parseRecipients(keys []string) (r recipients, err error) {
	if len(keys) == 0 {
		return r, nil
	}
	text := strings.Join(slices.Sorted(slices.Values(keys)), "\n")
	sum := sha256.Sum256([]byte(text))
	r.hash = binary.BigEndian.Uint64(sum[:])
	r.keys, err = age.ParseRecipients(strings.NewReader(text))
	return r, err
}

// encrypt writes to w what write produces.
func (r recipients) encrypt(w io.Writer, write func(io.Writer) error) error {
	if r.keys == nil {
		return write(w)
	}
	encrypted, err := age.Encrypt(w, r.keys...)
	if err != nil {
		return err
	}
	if err := write(encrypted); err != nil {
		return err
	}
	return encrypted.Close()
}

var (
	errNoKey    = errors.New("the archive is encrypted: pass its private key with -identity")
	errWrongKey = errors.New("the archive is encrypted to another key: pass that private key with -identity")
)

// decrypt returns the plain text of an object, which may or may not be encrypted.
func decrypt(object io.Reader, identities []age.Identity) (io.Reader, error) {
	const magic = "age-encryption.org/"
	r := bufio.NewReader(object)
	switch head, err := r.Peek(len(magic)); {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case string(head) != magic:
		return r, nil
	case len(identities) == 0:
		return nil, errNoKey
	}
	plain, err := age.Decrypt(r, identities...)
	if errors.As(err, new(*age.NoIdentityMatchError)) {
		return nil, errWrongKey
	}
	return plain, err
}
