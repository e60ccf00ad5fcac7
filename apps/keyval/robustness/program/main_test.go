package program_test

import (
	"hash/fnv"
	"os"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// binary is the program under test.
var binary string

func TestMain(m *testing.M) {
	os.Exit(harness.Main(m, harness.ManyAtOnce, func() (err error) {
		binary, err = harness.InstrumentedProgram()
		return err
	}))
}

// durableStores are the log stores whose data survives kill -9.
var durableStores = []string{"bolt", "wal", "pebble"}

// Setting matrixEnv to "full" runs each test on every durable log store, as make certify does.
const matrixEnv = "KEYVAL_TEST_MATRIX"

// onStore runs test on a durable log store, which it chooses by the test's name. The tests are thus
// spread over the stores, and each always gets the same one.
func onStore(t *testing.T, test func(t *testing.T, store string)) {
	t.Helper()
	t.Parallel()
	stores := durableStores
	if os.Getenv(matrixEnv) != "full" {
		name := fnv.New32a()
		_, _ = name.Write([]byte(t.Name())) // never fails
		i := int(name.Sum32() % uint32(len(stores)))
		stores = stores[i : i+1]
	}
	for _, store := range stores {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			test(t, store)
		})
	}
}
