package grpctransport

import (
	"testing"

	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestPreconnect(t *testing.T) {
	t.Parallel()
	testbed.CheckPreconnect(t, Open, 2)
}
