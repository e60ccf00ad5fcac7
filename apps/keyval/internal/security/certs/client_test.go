package certs

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The clock of testing/synctest starts in the year 2000.
func TestForClientChecksValidityPeriod(t *testing.T) {
	later := issue(t, newAuthority(t), "later", day, "alice")
	synctest.Test(t, func(t *testing.T) {
		if _, err := ForClient(later); err == nil || !strings.Contains(err.Error(), "is this machine's clock correct?") {
			t.Errorf("a certificate of later: got %v", err)
		}
		f := issue(t, newAuthority(t), "alice", day, "alice")
		if _, err := ForClient(f); err != nil {
			t.Error(err)
		}
		time.Sleep(2 * day)
		if _, err := ForClient(f); err == nil || !strings.Contains(err.Error(), "the certificate expired on 2000-01-0") {
			t.Errorf("a certificate of before: got %v", err)
		}
	})
}
