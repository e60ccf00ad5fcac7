//go:build long

package tcp

import (
	"testing"

	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestEveryDamagedByteIsRejected(t *testing.T) {
	t.Parallel()
	testbed.CheckEveryDamagedByte(t, Open)
}
