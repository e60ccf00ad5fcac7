//go:build long

package logstoretest

import (
	"testing"
	"testing/synctest"
)

// A store that only ignores some advice passes every rule that Raft relies on.
func TestAdviceDoesNotFailOtherRules(t *testing.T) {
	skipInCI(t)
	all := wrongStores(t)
	for _, advice := range Rules() {
		if advice.RequiredByRaft() || advice.Large {
			continue
		}
		t.Run(advice.Name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				open := all[advice.Name](newShelf())
				for _, r := range Rules() {
					if !r.RequiredByRaft() || r.Large {
						continue
					}
					if err := r.Check(open, t.TempDir(), false); err != nil {
						t.Errorf("%s: %v", r.Name, err)
					}
				}
			})
		})
	}
}
