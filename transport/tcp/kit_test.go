//go:build long

package tcp

import (
	"testing"

	"github.com/forkbikash/keyval/rafttransport/transporttest"
)

// TestKit runs the kit as other modules do, and so waits for the default timeouts, which
// TestRules shortens.
func TestKit(t *testing.T) {
	if testing.Short() {
		t.Skip("left to make test-all")
	}
	transporttest.RunWith(t, Open, transporttest.Options{Strict: true})
}
