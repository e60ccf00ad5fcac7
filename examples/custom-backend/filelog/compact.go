package filelog

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// slack is how much garbage may accumulate before compaction is worthwhile.
const slack = 8 << 20

// compact rewrites the live data to a new file once it is less than half of the old one.
func (s *Store) compact() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.writable(); err != nil {
		return err
	}
	if s.size-s.live < s.live+slack {
		return nil
	}
	content, err := s.remains()
	if err != nil {
		return s.fail(err)
	}
	if err := s.publish(content); err != nil {
		return s.fail(err)
	}
	// If the new file cannot be loaded, reads must go on with the old one, and not find an empty log.
	old, fresh := s.file, &Store{dir: s.dir}
	if err := fresh.load(); err != nil {
		if fresh.file != nil {
			err = errors.Join(err, fresh.file.Close())
		}
		return s.fail(err)
	}
	s.file, s.size, s.state = fresh.file, fresh.size, fresh.state
	if err := old.Close(); err != nil {
		return s.fail(err)
	}
	return nil
}

// remains returns the contents of a compacted file: the values, then the entries in
// records of about a megabyte.
func (s *Store) remains() ([]byte, error) {
	file := []byte(magic)
	add := func(payload []byte) { file = appendRecord(file, int64(len(file)), payload) }
	for key, value := range s.values {
		add(append(appendBytes([]byte{kindValue}, []byte(key)), value...))
	}
	for key, n := range s.numbers {
		add(binary.BigEndian.AppendUint64(appendBytes([]byte{kindNumber}, []byte(key)), n))
	}
	payload := []byte{kindEntries}
	for i, p := range s.entries {
		entry := make([]byte, p.size)
		if _, err := s.file.ReadAt(entry, p.at); err != nil {
			return nil, err
		}
		if _, _, err := cutEntry(entry); err != nil {
			return nil, fmt.Errorf("log entry %d: %w", s.first+uint64(i), err)
		}
		if payload = append(payload, entry...); len(payload) > 1<<20 {
			add(payload)
			payload = payload[:1]
		}
	}
	if len(payload) > 1 {
		add(payload)
	}
	return file, nil
}
