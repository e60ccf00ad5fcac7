package sizing

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestRemedy(t *testing.T) {
	for memory, want := range map[uint64]string{
		ForRestore(4 << 30): "=4GiB, or add memory",
		1 << 30:             "=102MiB, or add memory",
		512 << 20:           "=51MiB, or add memory; even with that quota, a restore may need 767MiB",
	} {
		if got := Remedy(memory); !strings.HasSuffix(got, want) {
			t.Errorf("%d bytes: got %q, want it to end with %q", memory, got, want)
		}
	}
}

func TestManualHasTheRules(t *testing.T) {
	page, err := os.ReadFile("../../../../../docs/production.md")
	if err != nil {
		t.Fatal(err)
	}
	const gib = 1 << 30
	forOperation := func(quota uint64) uint64 { return operationFactor*quota + operationBase }
	for _, rule := range []func(uint64) uint64{forOperation, ForRestore} {
		want := fmt.Sprintf("plus %d MiB | %.1f GiB | %.1f GiB |", rule(0)>>20, float64(rule(gib))/gib, float64(rule(4*gib))/gib)
		if !strings.Contains(string(page), want) {
			t.Errorf("docs/production.md has no row that ends with %q", want)
		}
	}
}
