package harness

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Need skips the test if err, the result of looking for what it needs, is not nil. If
// KEYVAL_TEST_NO_SKIP is set, as in .ci/run, it fails the test instead.
func Need(t testing.TB, what string, err error) {
	t.Helper()
	if err == nil {
		return
	}
	if os.Getenv("KEYVAL_TEST_NO_SKIP") != "" {
		t.Fatalf("needs %s: %v", what, err)
	}
	t.Skipf("needs %s: %v", what, err)
}

// SkipInCI skips the test under -short, which .ci/run passes to the long tests. It is for a slow test
// whose subject keeps a shorter one, such as another test with the same third-party program. The
// summary of .ci/run finds these tests by the message.
func SkipInCI(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("left to make test-all")
	}
}

// NeedRoot is [Need] for root's privileges.
func NeedRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		Need(t, "root", errors.New("another user runs the tests"))
	}
}

// NeedProgram is [Need] for a program in PATH, whose path it returns.
func NeedProgram(t testing.TB, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	Need(t, name, err)
	return path
}

// NeedCommand is [Need] for a command that must succeed.
func NeedCommand(t testing.TB, what string, command ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput(); err != nil {
		Need(t, what, fmt.Errorf("%w: %s", err, out))
	}
}

// NeedTool is [Need] for a program below bin/tools, such as helm/bin/helm. It returns the path.
func NeedTool(t testing.TB, name string) string {
	t.Helper()
	group, _, _ := strings.Cut(name, "/")
	return needFile(t, Path("bin/tools/"+name), group)
}

// FindEtcd returns the path of etcd's server, which KEYVAL_TEST_ETCD may name.
func FindEtcd() (string, error) {
	return exec.LookPath(cmp.Or(os.Getenv("KEYVAL_TEST_ETCD"), Path("bin/tools/etcd/server")))
}

// NeedEtcd is [Need] for the result of [FindEtcd].
func NeedEtcd(t testing.TB) string {
	t.Helper()
	path, err := FindEtcd()
	Need(t, "etcd, which make tools-etcd installs", err)
	return path
}

// NeedEtcdTool is [NeedTool] for etcdctl or etcdutl, whose directory KEYVAL_TEST_ETCD_TOOLS may name.
func NeedEtcdTool(t testing.TB, name string) string {
	t.Helper()
	return needFile(t, filepath.Join(cmp.Or(os.Getenv("KEYVAL_TEST_ETCD_TOOLS"), Path("bin/tools/etcdctl")), name), "etcdctl")
}

func needFile(t testing.TB, path, group string) string {
	t.Helper()
	path, err := exec.LookPath(path)
	Need(t, "a program that make tools-"+group+" installs", err)
	return path
}
