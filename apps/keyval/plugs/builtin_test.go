package plugs

import (
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
)

// Package backend recognizes these by the names of their functions.
func TestBuiltinAreRecognized(t *testing.T) {
	for name, open := range Builtin().LogStores {
		if got := backend.LogStoreName(open); got != name {
			t.Errorf("the log store %s is called %q", name, got)
		}
	}
	for name, open := range Builtin().Transports {
		if got := backend.TransportName(open); got != name {
			t.Errorf("the transport %s is called %q", name, got)
		}
	}
}
