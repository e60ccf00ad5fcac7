package memtransport_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/forkbikash/keyval/rafttransport/memtransport"
	"github.com/forkbikash/keyval/rafttransport/transporttest"
)

// TestRules runs in virtual time, in which no deadline passes because the machine
// is busy.
func TestRules(t *testing.T) {
	for _, r := range transporttest.Rules() {
		t.Run(r.Name, func(t *testing.T) {
			if r.Name == "random" || r.Name == "random-strict" {
				t.Skip("it takes long, and a long test of package certify runs it with this transport")
			}
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var nodes atomic.Int64
				bind := func() string { return fmt.Sprint("node-", nodes.Add(1)) }
				if err := r.Check(bind, new(memtransport.Network).Open); err != nil {
					t.Errorf("%s (%s relies on it): %v", r.Description, r.Source, err)
				}
			})
		})
	}
}
