//go:build long

package fsm

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The values of the models and of the golden files are too small to be packed otherwise.
func TestModelsAndFormatsWithEveryValuePacked(t *testing.T) {
	tests := []string{
		"TestStateAgainstModel", "TestPastAgainstModel", "TestJournalAgainstModel",
		"TestFilesOfEarlierReleases",
	}
	out, err := exec.CommandContext(t.Context(), os.Args[0], "-pack-all", "-test.v", "-test.run=^("+strings.Join(tests, "|")+")$").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, name := range tests {
		if !strings.Contains(string(out), "--- PASS: "+name+" ") {
			t.Errorf("%s did not run", name)
		}
	}
}
