//go:build long

package program_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// smallDisk is a script that runs a node on its own disk, like a service manager that treats exit code
// 2 as a usage error. After any other exit code, it frees space and restarts the node. The disk is
// removed when it exits.
const smallDisk = `#!/bin/sh
for dir; do :; done
mkdir -p "$dir" && mount -t tmpfs -o size=SIZEm tmpfs "$dir" && mkdir "$dir/lost+found" || exit 9
head -c FILLm /dev/zero >"$dir/lost+found/others"
until %[1]s "$@"; do
	code=$?
	echo "ended with $code"
	[ $code = 2 ] && exit 2
	rm -f "$dir/lost+found/others"
done
`

// onSmallDisk runs the node on a disk of the given size in megabytes, of which fill are occupied until
// the node first exits.
func onSmallDisk(t *testing.T, n *node, size, fill int) {
	t.Helper()
	how := []string{"unshare", "--mount", "--pid", "--fork", "--kill-child"}
	if os.Geteuid() != 0 {
		how = append(how, "--user", "--map-root-user")
	}
	harness.NeedCommand(t, "a mount namespace", append(how, "true")...)
	script := filepath.Join(filepath.Dir(n.Dir), "supervise")
	text := strings.NewReplacer("SIZE", fmt.Sprint(size), "FILL", fmt.Sprint(fill)).Replace(smallDisk)
	write(t, script, fmt.Sprintf(text, binary))
	n.program = filepath.Join(filepath.Dir(n.Dir), "start")
	if err := harness.WriteProgram(n.program, fmt.Sprintf("#!/bin/sh\nexec %s sh %s \"$@\"\n", strings.Join(how, " "), script)); err != nil {
		t.Fatal(err)
	}
}

// With every log store, a leader whose disk is full exits so that it is restarted. Once there is space,
// it has all acknowledged writes.
func TestNodeRecoversFromFullDisk(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"bolt", "wal:segment=1MiB", "pebble"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, store, fast...)
			full := c.node()
			onSmallDisk(t, full, 100, 85)
			full.start()
			for range 2 {
				c.join(full)
			}
			for _, n := range c.nodes {
				n.awaitReady()
			}
			acked := make(map[string]string)
			writes := 0
			await(t, "the node to end because its disk is full", func() error {
				key, value := fmt.Sprint("key", writes%8), incompressible(300_000)
				writes++
				if c.nodes[1].tryPut(key, value) == nil {
					acked[key] = value
				} else {
					delete(acked, key)
				}
				if !strings.Contains(full.Stdout.String(), "ended with") {
					return fmt.Errorf("it serves on after %d writes", writes)
				}
				return nil
			})
			if said := full.Stdout.String(); strings.Contains(said, "ended with 2") {
				t.Fatalf("systemd would not start it again:\n%s", full.Tail())
			}
			full.awaitReady()
			c.awaitKeys(acked, c.nodes...)
		})
	}
}
