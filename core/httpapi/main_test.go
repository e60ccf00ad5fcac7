package httpapi

import (
	"flag"
	"os"
	"testing"
)

// Parallel tests mostly wait, so there may be more of them than processors. The -parallel flag is
// parsed later and overrides this. CPU-heavy tests run sequentially, because nodes wait only
// seconds for each other and for password hashes.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "32"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}
