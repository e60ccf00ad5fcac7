package transport_test

import (
	"os/exec"
	"strings"
	"testing"
)

const keyval = "github.com/forkbikash/keyval/"

// dependencies returns the listed packages and their dependencies.
func dependencies(t *testing.T, args ...string) []string {
	t.Helper()
	args = append([]string{"list", "-deps"}, args...)
	out, err := exec.Command("go", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.Fields(string(out))
}

// A transport works in any program that is built on hashicorp/raft.
func TestImportsOfKeyval(t *testing.T) {
	for _, dep := range dependencies(t, "-test", "./...") {
		if strings.HasPrefix(dep, keyval) && !strings.HasPrefix(dep, keyval+"transport") && !strings.HasPrefix(dep, keyval+"rafttransport") {
			t.Errorf("the module depends on %s", dep)
		}
	}
}

// Importing another transport does not pull in gRPC.
func TestImportsOfGRPC(t *testing.T) {
	const its = keyval + "transport/grpctransport"
	var others []string
	for _, line := range dependencies(t, "-deps=false", "./...") {
		if !strings.HasPrefix(line, its) {
			others = append(others, line)
		}
	}
	for _, dep := range dependencies(t, others...) {
		if strings.HasPrefix(dep, "google.golang.org/grpc") {
			t.Errorf("a transport beside %s depends on %s", its, dep)
		}
	}
}
