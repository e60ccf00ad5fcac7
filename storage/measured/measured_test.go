package measured

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

// slow is a store whose StoreLogs takes a second and then fails.
type slow struct {
	logstore.Store
	err error
}

func (s slow) StoreLogs([]*raft.Log) error {
	time.Sleep(time.Second)
	return s.err
}

func TestCallsAreTimed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner, err := memstore.Open("", logstore.Options{})
		if err != nil {
			t.Fatal(err)
		}
		type observation struct {
			call Call
			took time.Duration
			err  error
		}
		var got []observation
		s := Wrap(slow{inner, errors.ErrUnsupported}, func(c Call, took time.Duration, err error) {
			got = append(got, observation{c, took, err})
		})
		defer s.Close() //nolint:errcheck // in memory
		if err := s.StoreLogs(nil); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("the store's error became %v", err)
		}
		if err := s.GetLog(7, &raft.Log{}); err != raft.ErrLogNotFound { //nolint:errorlint // as raft compares it
			t.Errorf("a missing entry gave %v", err)
		}
		_ = s.StoreLog(&raft.Log{Index: 1})
		_ = s.SetUint64([]byte("term"), 1)
		_ = s.Set([]byte("vote"), nil)
		_ = s.DeleteRange(1, 1)
		want := []observation{
			{Append, time.Second, errors.ErrUnsupported},
			{Read, 0, nil},
			{Append, 0, nil},
			{Save, 0, nil},
			{Save, 0, nil},
			{Truncate, 0, nil},
		}
		if len(got) != len(want) {
			t.Fatalf("observed %v, want %v", got, want)
		}
		for i := range want {
			if got[i] != want[i] {
				t.Errorf("call %d was %v, want %v", i, got[i], want[i])
			}
		}
	})
}
