package keyvaltest_test

import (
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/keyvaltest"
)

var t *testing.T // stands for the argument of a test

func ExampleNew() {
	c := keyvaltest.New(t)
	if _, err := c.Put(t.Context(), "stock/teapot", []byte("12")); err != nil {
		t.Fatal(err)
	}
}

func ExampleNewCluster() {
	cluster := keyvaltest.NewCluster(t, 3)
	leader := cluster.Leader()
	cluster.Crash(leader)
	if _, err := cluster.Client().Put(t.Context(), "stock/teapot", []byte("12")); err != nil {
		t.Fatal(err)
	}
	cluster.Restart(leader)
}

// The examples need a test to run in.
func TestExamples(test *testing.T) { //nolint:thelper // t is the examples'
	t = test
	ExampleNew()
	ExampleNewCluster()
}
