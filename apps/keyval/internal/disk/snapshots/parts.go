package snapshots

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// A large snapshot does not rewrite data that the previous one has. Its directory holds the new
// pieces in state.bin, hard links to the files with the other pieces, and an ordered list of all
// pieces. Each directory is therefore self-contained: it can be copied, and the file system keeps a
// file until the last snapshot that needs it is removed.
//
// The list is
//
//	magic, 8 bytes | size of the state, 8 | number of files, 1 | their names |
//	pieces | CRC32C of all before, 4
//
// with numbers little-endian. A name is its length in one byte and its text, and the
// first file is state.bin. A piece has the number of its file in one byte, its offset in
// 8, its size in 4 and its hash in 8.
const (
	listFile   = "state.parts"
	indexFile  = "state.index" // the list's name if state.bin holds the whole state
	listMagic  = "keyvalP\x01"
	stateFile  = "state.bin"
	linkSuffix = ".part" // suffix of a link, which is named after the snapshot that wrote the file

	pieceBytes = 1 + 8 + 4 + 8
	// maxPieceSize is the largest piece that all releases read. A larger write is split.
	maxPieceSize = 64 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// piece is the location of one part of a state.
type piece struct {
	file   uint8
	offset int64
	size   uint32
	hash   uint64
}

// parts are the pieces of a state and the names of the files that they are in.
type parts struct {
	size   int64
	files  []string
	pieces []piece
}

// scattered reports whether state.bin alone is not the state: some pieces are in other files, or
// were copied from them to its end.
func (p *parts) scattered() bool {
	end := int64(0)
	for _, at := range p.pieces {
		if at.file != 0 || at.offset != end {
			return true
		}
		end += int64(at.size)
	}
	return false
}

func (p *parts) encode() []byte {
	b := make([]byte, 0, 1<<10+len(p.pieces)*pieceBytes)
	b = append(b, listMagic...)
	b = binary.LittleEndian.AppendUint64(b, uint64(p.size))
	b = append(b, byte(len(p.files)))
	for _, name := range p.files {
		b = append(b, byte(len(name)))
		b = append(b, name...)
	}
	for _, at := range p.pieces {
		b = append(b, at.file)
		b = binary.LittleEndian.AppendUint64(b, uint64(at.offset))
		b = binary.LittleEndian.AppendUint32(b, at.size)
		b = binary.LittleEndian.AppendUint64(b, at.hash)
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

var errList = errors.New("the list of its parts is damaged")

func decodeParts(b []byte) (*parts, error) {
	end := len(b) - 4
	if end < len(listMagic)+8+1 || !bytes.HasPrefix(b, []byte(listMagic)) ||
		crc32.Checksum(b[:end], castagnoli) != binary.LittleEndian.Uint32(b[end:]) {
		return nil, errList
	}
	b = b[len(listMagic):end]
	p := &parts{size: int64(binary.LittleEndian.Uint64(b))}
	files := int(b[8]) // with state.bin there is at least one
	if b = b[9:]; files == 0 {
		return nil, errList
	}
	for range files {
		if len(b) == 0 || len(b) <= int(b[0]) {
			return nil, errList
		}
		name := string(b[1 : 1+b[0]])
		if name != filepath.Base(name) {
			return nil, errList
		}
		p.files, b = append(p.files, name), b[1+b[0]:]
	}
	if len(b)%pieceBytes != 0 {
		return nil, errList
	}
	p.pieces = make([]piece, 0, len(b)/pieceBytes)
	for ; len(b) > 0; b = b[pieceBytes:] {
		at := piece{b[0], int64(binary.LittleEndian.Uint64(b[1:])), binary.LittleEndian.Uint32(b[9:]), binary.LittleEndian.Uint64(b[13:])}
		if int(at.file) >= files || at.size > maxPieceSize {
			return nil, errList
		}
		p.pieces = append(p.pieces, at)
	}
	return p, nil
}

// readParts reads the list of a snapshot whose state is scattered. It returns nil for other
// snapshots.
func readParts(dir string) (*parts, error) { return readList(filepath.Join(dir, listFile)) }

func readList(name string) (*parts, error) {
	b, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // as documented
	}
	if err != nil {
		return nil, err
	}
	p, err := decodeParts(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return p, nil
}

// A state is a snapshot's state, open for reading.
type state struct {
	parts
	open []*os.File
	next int // piece
	left []byte
	buf  []byte
	held piece // what buf holds
}

// openState opens the files of a state.
func openState(dir string, p *parts) (*state, error) {
	s := &state{parts: *p}
	for _, name := range p.files {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return nil, errors.Join(err, s.Close())
		}
		s.open = append(s.open, f)
	}
	return s, nil
}

// check reads and verifies the whole state, then rewinds it.
func (s *state) check() error {
	n, err := io.Copy(io.Discard, s)
	if err == nil && n != s.size {
		err = fmt.Errorf("%s has %d bytes, not %d", filepath.Dir(s.open[0].Name()), n, s.size)
	}
	s.next, s.left = 0, nil
	return err
}

// Read implements [io.Reader].
func (s *state) Read(p []byte) (n int, err error) {
	for len(s.left) == 0 {
		if s.next == len(s.pieces) {
			return 0, io.EOF
		}
		if s.left, err = s.read(s.pieces[s.next]); err != nil {
			return 0, err
		}
		s.next++
	}
	n = copy(p, s.left)
	s.left = s.left[n:]
	return n, nil
}

// read returns a piece. The next call overwrites the result.
func (s *state) read(at piece) ([]byte, error) {
	if at == s.held {
		return s.buf[:at.size], nil
	}
	s.held = piece{}
	if int(at.size) > cap(s.buf) {
		s.buf = make([]byte, at.size)
	}
	b, f := s.buf[:at.size], s.open[at.file]
	if _, err := f.ReadAt(b, at.offset); err != nil {
		return nil, fmt.Errorf("%s is damaged at byte %d: %w", f.Name(), at.offset, err)
	}
	if xxhash.Sum64(b) != at.hash {
		return nil, fmt.Errorf("%s is damaged at byte %d: checksum mismatch", f.Name(), at.offset)
	}
	s.held = at
	return b, nil
}

// Close implements [io.Closer].
func (s *state) Close() (err error) {
	for _, f := range s.open {
		err = errors.Join(err, f.Close())
	}
	s.open = nil
	return err
}

// linkName returns the name under which other snapshots link to a file of snapshot id.
func linkName(id, file string) string {
	if strings.HasSuffix(file, linkSuffix) {
		return file
	}
	return id + linkSuffix
}
