//go:build long

package grpctransport

import (
	"testing"

	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestEveryDamagedByteIsRejected(t *testing.T) {
	t.Parallel()
	testbed.CheckEveryDamagedByte(t, Open)
}
