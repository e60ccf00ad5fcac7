// Package stable holds what the log stores' raft.StableStore implementations share: the
// error for a missing key, and the encoding of numbers.
package stable

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// ErrNotFound has the exact text that hashicorp/raft checks for. It is never wrapped.
var ErrNotFound = errors.New("not found")

// Uint64 decodes value, stored under key, as a number.
func Uint64(order binary.ByteOrder, key, value []byte) (uint64, error) {
	if len(value) != 8 {
		return 0, fmt.Errorf("value of %q is %d bytes long, want 8 for a number", key, len(value))
	}
	return order.Uint64(value), nil
}
