//go:build long

package filelog_test

import (
	"testing"

	"github.com/forkbikash/keyval/logstore/logstoretest"

	"github.com/forkbikash/keyval/examples/custom-backend/filelog"
)

func TestCrash(t *testing.T) { logstoretest.Crash(t, filelog.Open, logstoretest.SafeRestart) }
