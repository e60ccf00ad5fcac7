// Package stable holds what the implementations and users of raft.StableStore share: how
// a missing key reads, and the encoding of numbers.
package stable

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// ErrNotFound has the exact text that hashicorp/raft checks for. It is never wrapped.
var ErrNotFound = errors.New("not found")

// IsNotFound reports whether err means a missing key, using the same test as Raft.
func IsNotFound(err error) bool { return err != nil && err.Error() == ErrNotFound.Error() }

// Get returns the value of key, which is empty if the key is missing. hashicorp/raft lets
// a store report a missing key either with an error or with an empty value.
func Get(s raft.StableStore, key string) ([]byte, error) {
	value, err := s.Get([]byte(key))
	if IsNotFound(err) {
		return nil, nil
	}
	return value, err
}

// GetUint64 is like [Get] for a number, which is 0 if the key is missing.
func GetUint64(s raft.StableStore, key string) (uint64, error) {
	n, err := s.GetUint64([]byte(key))
	if IsNotFound(err) {
		return 0, nil
	}
	return n, err
}

// Uint64 decodes value, stored under key, as a number.
func Uint64(order binary.ByteOrder, key, value []byte) (uint64, error) {
	if len(value) != 8 {
		return 0, fmt.Errorf("value of %q is %d bytes long, want 8 for a number", key, len(value))
	}
	return order.Uint64(value), nil
}
