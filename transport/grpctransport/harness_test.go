package grpctransport

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// open opens a transport that is closed when the test ends. An empty Bind is filled in.
func open(t *testing.T, c rafttransport.Config) *network {
	t.Helper()
	return testbed.Open(t, Open, c).(*network)
}
