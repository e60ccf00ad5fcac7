package filelog_test

import (
	"testing"

	"github.com/forkbikash/keyval/logstore/logstoretest"

	"github.com/forkbikash/keyval/examples/custom-backend/filelog"
)

func TestStore(t *testing.T) {
	logstoretest.RunWith(t, filelog.Open, logstoretest.Options{Strict: true})
}
