package sqlitestore

import (
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

var (
	_ logstore.Opener        = Open
	_ logstore.Store         = (*Store)(nil)
	_ raft.MonotonicLogStore = (*Store)(nil)
)

var (
	errClosed   = errors.New("log store is closed")
	errReadOnly = errors.New("log store is read-only")

	// errNotFound has the exact text that Raft checks for.
	errNotFound = errors.New("not found")
)

// Store is a log store in an SQLite database. Its log is contiguous.
type Store struct {
	dir      string
	readOnly bool
	release  func() error           // releases the directory
	files    map[string]fs.FileInfo // by path; see CheckFiles

	mu          sync.Mutex
	db          *sql.DB // nil once closed
	first, last uint64  // bounds of the log; 0 if it is empty
	failed      error   // the first write error; the state of the disk is unknown after it
}

// IsMonotonic tells Raft that the log must not have gaps.
func (s *Store) IsMonotonic() bool { return true }

// FirstIndex returns the lowest index, or 0 if the log is empty.
func (s *Store) FirstIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.first, s.readable()
}

// LastIndex returns the highest index, or 0 if the log is empty.
func (s *Store) LastIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last, s.readable()
}

// GetLog reads the entry at index into log.
func (s *Store) GetLog(index uint64, log *raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.readable(); err != nil {
		return err
	}
	if index == 0 || index < s.first || index > s.last {
		return raft.ErrLogNotFound
	}
	row := s.db.QueryRow(`SELECT term, type, data, extensions, appended_at FROM log WHERE "index" = ?`, int64(index))
	l, err := scanEntry(index, row)
	if err != nil {
		return fmt.Errorf("read log entry %d: %w", index, err)
	}
	*log = l
	return nil
}

// StoreLog stores one entry.
func (s *Store) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs appends entries in one transaction. The first must follow the last stored
// entry, unless the log is empty.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.writable(); err != nil || len(logs) == 0 {
		return err
	}
	last := s.last
	for _, l := range logs {
		if last != 0 && l.Index != last+1 {
			return fmt.Errorf("log entry %d cannot follow %d: this log does not allow gaps", l.Index, last)
		}
		if l.Index == 0 || l.Index > math.MaxInt64 {
			return fmt.Errorf("log entry %d: SQLite supports indexes from 1 to %d", l.Index, int64(math.MaxInt64))
		}
		last = l.Index
	}
	err := s.write(func(tx *sql.Tx) error {
		insert, err := tx.Prepare("INSERT INTO log VALUES (?, ?, ?, ?, ?, ?)")
		if err != nil {
			return err
		}
		for _, l := range logs {
			if _, err := insert.Exec(fieldsOf(l)...); err != nil {
				return errors.Join(err, insert.Close())
			}
		}
		return insert.Close()
	})
	if err != nil {
		return err
	}
	if s.first == 0 {
		s.first = logs[0].Index
	}
	s.last = last
	return nil
}

// DeleteRange removes the entries from low to high, inclusive. The range must be a prefix
// or a suffix of the log.
func (s *Store) DeleteRange(low, high uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.writable(); err != nil {
		return err
	}
	if s.last == 0 || low > high || low > s.last || high < s.first {
		return nil
	}
	if low > s.first && high < s.last {
		return fmt.Errorf("delete log entries %d to %d: that would leave a gap between %d and %d", low, high, s.first, s.last)
	}
	low, high = max(low, s.first), min(high, s.last)
	err := s.write(func(tx *sql.Tx) error {
		_, err := tx.Exec(`DELETE FROM log WHERE "index" BETWEEN ? AND ?`, int64(low), int64(high))
		return err
	})
	if err != nil {
		return err
	}
	switch {
	case low == s.first && high == s.last:
		s.first, s.last = 0, 0
	case low == s.first:
		s.first = high + 1
	default:
		s.last = low - 1
	}
	return s.fail(s.shrink())
}

// Set stores a value.
func (s *Store) Set(key, value []byte) error {
	return s.set(key, append([]byte{}, value...)) // nil would be NULL
}

// SetUint64 stores a number.
func (s *Store) SetUint64(key []byte, value uint64) error {
	return s.set(key, int64(value))
}

func (s *Store) set(key []byte, value any) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.writable(); err != nil {
		return err
	}
	return s.write(func(tx *sql.Tx) error {
		_, err := tx.Exec("INSERT OR REPLACE INTO stable VALUES (?, ?)", keyOf(key), value)
		return err
	})
}

// Get returns the value of key. An empty value is returned as a non-nil slice.
func (s *Store) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.readable(); err != nil {
		return nil, err
	}
	var value any
	err := s.db.QueryRow("SELECT value FROM stable WHERE key = ?", keyOf(key)).Scan(&value)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, errNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("read %q: %w", key, err)
	}
	b, err := bytesOf(value)
	if err != nil {
		return nil, fmt.Errorf("value of %q %w", key, err)
	}
	return b, nil
}

// GetUint64 returns a number.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("value of %q is %d bytes long, want 8 for a number", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}

// Close closes the database and releases the directory.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.db == nil {
		return nil
	}
	return s.close()
}

func (s *Store) close() error {
	var err error
	if s.db != nil {
		err = s.db.Close()
		s.db = nil
	}
	return errors.Join(err, s.release())
}

func (s *Store) readable() error {
	if s.db == nil {
		return errClosed
	}
	return nil
}

func (s *Store) writable() error {
	switch {
	case s.db == nil:
		return errClosed
	case s.readOnly:
		return errReadOnly
	}
	return s.failed
}

// write runs change in a transaction.
func (s *Store) write(change func(*sql.Tx) error) error {
	tx, err := s.db.Begin()
	if err != nil {
		return s.fail(err)
	}
	if err := change(tx); err != nil {
		return s.fail(errors.Join(err, tx.Rollback()))
	}
	return s.fail(tx.Commit())
}

func (s *Store) fail(err error) error {
	if err != nil {
		s.failed = fmt.Errorf("write to the SQLite log store: %w", err)
		return s.failed
	}
	return nil
}

// minFreePages is the minimum number of free 4 KiB pages worth releasing.
const minFreePages = 1024

// shrink returns free pages to the file system once they outnumber the pages in use.
func (s *Store) shrink() error {
	var free, all int
	if err := s.db.QueryRow("SELECT * FROM pragma_freelist_count, pragma_page_count").Scan(&free, &all); err != nil {
		return err
	}
	if free < minFreePages || free < all/2 {
		return nil
	}
	pages, err := s.db.Query("PRAGMA incremental_vacuum") // each row is one released page
	if err != nil {
		return err
	}
	for pages.Next() {
	}
	if err := errors.Join(pages.Err(), pages.Close()); err != nil {
		return err
	}
	_, err = s.db.Exec("PRAGMA wal_checkpoint(PASSIVE)") // does not wait for readers
	return err
}

// types are the database's names for the raft.LogType values, in order. Other types are
// stored as numbers.
var types = []string{"command", "noop", "add peer", "remove peer", "barrier", "configuration"}

// fieldsOf returns the columns of an entry, in the order of the table.
func fieldsOf(l *raft.Log) []any {
	kind := strconv.Itoa(int(l.Type))
	if int(l.Type) < len(types) {
		kind = types[l.Type]
	}
	var at any
	if !l.AppendedAt.IsZero() {
		at = l.AppendedAt.UTC().Format(time.RFC3339Nano)
	}
	return []any{int64(l.Index), int64(l.Term), kind, l.Data, l.Extensions, at}
}

// scanEntry reads the columns after the index.
func scanEntry(index uint64, row *sql.Row) (raft.Log, error) {
	l := raft.Log{Index: index}
	var term int64
	var kind string
	var at sql.NullString
	err := row.Scan(&term, &kind, &l.Data, &l.Extensions, &at)
	if err != nil {
		return l, err
	}
	l.Term = uint64(term)
	if i := slices.Index(types, kind); i >= 0 {
		l.Type = raft.LogType(i)
	} else {
		n, err := strconv.ParseUint(kind, 10, 8)
		if err != nil {
			return l, fmt.Errorf("unknown type %q", kind)
		}
		l.Type = raft.LogType(n)
	}
	if at.Valid {
		l.AppendedAt, err = time.Parse(time.RFC3339Nano, at.String)
	}
	return l, err
}

// keyOf returns key as a string if it is valid text, so that queries can refer to it.
func keyOf(key []byte) any {
	if s := string(key); utf8.ValidString(s) && !strings.Contains(s, "\x00") {
		return s
	}
	return key
}

// bytesOf converts a value from the stable table to the form Get returns. A number
// becomes eight bytes.
func bytesOf(value any) ([]byte, error) {
	switch v := value.(type) {
	case []byte:
		return append([]byte{}, v...), nil
	case int64:
		return binary.BigEndian.AppendUint64(nil, uint64(v)), nil
	}
	return nil, fmt.Errorf("is %T, want bytes or a number", value)
}
