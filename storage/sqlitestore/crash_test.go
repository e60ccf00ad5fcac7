//go:build long

package sqlitestore_test

import (
	"errors"
	"os"
	"testing"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/logstoretest"
	"github.com/forkbikash/keyval/storage/sqlitestore"
)

func TestCrash(t *testing.T) {
	if os.Getenv(logstoretest.CrashCutsEnv) == "" {
		t.Setenv(logstoretest.CrashCutsEnv, "40") // make certify has more time
	} else {
		t.Parallel()
	}
	logstoretest.Crash(t, sqlitestore.Open, logstoretest.SafeRestart)
}

// scrubbing is a store that is scrubbed after each deletion.
type scrubbing struct{ *sqlitestore.Store }

func (s scrubbing) DeleteRange(low, high uint64) error {
	if err := s.Store.DeleteRange(low, high); err != nil {
		return err
	}
	const ioError, full = 10, 13 // SQLite's primary result codes
	var e interface{ Code() int }
	err := s.Scrub()
	if errors.As(err, &e) && (e.Code()&0xff == ioError || e.Code()&0xff == full) {
		return nil // a node continues after a disk error, and tries again later
	}
	return err
}

func TestCrashInScrub(t *testing.T) {
	if os.Getenv(logstoretest.CrashCutsEnv) == "" {
		t.Setenv(logstoretest.CrashCutsEnv, "24")
	} else {
		t.Parallel()
	}
	logstoretest.Crash(t, func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := sqlitestore.Open(dir, o)
		if err != nil {
			return nil, err
		}
		return scrubbing{s.(*sqlitestore.Store)}, nil
	}, logstoretest.SafeRestart)
}
