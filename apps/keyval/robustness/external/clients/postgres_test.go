//go:build long && linux

package clients

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// patroniInstall says where Patroni and PostgreSQL are, and as which user they run.
type patroniInstall struct {
	patroni, bin string
	user         *syscall.Credential // nil for the user of the test
}

// findPatroni finds Debian's Patroni and PostgreSQL.
func findPatroni(t *testing.T) patroniInstall {
	t.Helper()
	postgres := "postgres"
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres"); len(found) > 0 {
		postgres = found[len(found)-1]
	}
	p := patroniInstall{patroni: harness.NeedProgram(t, "patroni"), bin: filepath.Dir(harness.NeedProgram(t, postgres))}
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		u, err := user.Lookup("postgres")
		if err != nil {
			t.Fatal(err)
		}
		uid, _ := strconv.ParseUint(u.Uid, 10, 32) // both are numbers on Linux
		gid, _ := strconv.ParseUint(u.Gid, 10, 32)
		p.user = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	return p
}

// A database is a Patroni and its PostgreSQL server.
type database struct {
	name, dir, bin string
	api, addr      string // of Patroni's REST API and of PostgreSQL
	guard          *exec.Cmd
}

// In synchronous mode a committed row is on the standby. The test kills processes and not the machine,
// so PostgreSQL needs no fsync. With mmap, its dynamic shared memory is in the data directory.
const patroniConfig = `scope: test
name: {name}
restapi: {listen: '{api}', connect_address: '{api}'}
etcd3: {hosts: '{store}'}
watchdog: {mode: 'off'}
bootstrap:
  dcs: {ttl: {ttl}, loop_wait: {loop_wait}, retry_timeout: {retry_timeout}, synchronous_mode: true}
  initdb: [no-sync, {locale: C}]
postgresql:
  listen: '{addr}'
  connect_address: '{addr}'
  bin_dir: '{bin}'
  data_dir: '{dir}/data'
  pgpass: '{dir}/pgpass'
  pg_hba: ['host replication all 127.0.0.1/32 trust', 'host all all 127.0.0.1/32 trust']
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
  basebackup: [no-sync, {checkpoint: fast}]
  parameters: {unix_socket_directories: '', fsync: 'off', shared_buffers: 16MB, dynamic_shared_memory_type: mmap}
`

// start starts a Patroni that stores its state in c.
func (p patroniInstall) start(t *testing.T, name string, c *cluster) *database {
	t.Helper()
	d := &database{name: name, dir: p.tempDir(t), bin: p.bin, api: harness.Addr(t), addr: harness.Addr(t)}
	config := strings.NewReplacer(
		"{name}", name, "{api}", d.api, "{addr}", d.addr, "{bin}", d.bin, "{dir}", d.dir,
		"{store}", strings.Join(c.nodes.Endpoints(), ","), "{ttl}", strconv.Itoa(patroniTTL),
		"{loop_wait}", strconv.Itoa(patroniLoopWait), "{retry_timeout}", strconv.Itoa(patroniRetryTimeout),
	).Replace(patroniConfig)
	log, err := os.Create(filepath.Join(d.dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() //nolint:errcheck // the process has its own descriptor

	cmd := exec.Command(p.patroni)
	cmd.Dir, cmd.Stdout, cmd.Stderr = d.dir, log, log
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + d.dir, "PATRONI_CONFIGURATION=" + config}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: p.user, Pdeathsig: syscall.SIGKILL, Setpgid: true}
	d.startGuard(t, p.user)
	ended, err := fleet.Launch(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		d.crash(t)
		<-ended //nolint:errcheck // it was killed
	})
	return d
}

// logOnFailure prints the last lines of the log if the test has failed. Call it before the cleanup,
// during which Patroni loses the store and fills the log with errors.
func (d *database) logOnFailure(t *testing.T) {
	t.Helper()
	if !t.Failed() {
		return
	}
	text, _ := os.ReadFile(filepath.Join(d.dir, "log")) // a missing log is an empty one
	lines := slices.DeleteFunc(strings.Split(strings.TrimSpace(string(text)), "\n"), func(line string) bool {
		return strings.Contains(line, "INFO: no action")
	})
	var tail strings.Builder
	for _, line := range lines[max(0, len(lines)-15):] {
		fmt.Fprintf(&tail, "\n%.200s", line)
	}
	t.Logf("the log of the %s server ends with:%s", d.name, &tail)
}

// tempDir is like t.TempDir, whose parent directory another user cannot enter.
func (p patroniInstall) tempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "keyval-patroni-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	if p.user != nil {
		if err := os.Chown(dir, int(p.user.Uid), int(p.user.Gid)); err != nil {
			t.Fatal(err)
		}
	}
	resolved, err := filepath.EvalSymlinks(dir) // as /proc shows it
	if err != nil {
		t.Fatal(err)
	}
	return resolved
}

// startGuard starts a shell that stops PostgreSQL if the test ends without its cleanup, as after
// Ctrl-C. Patroni detaches the server, so it does not die with its parent.
func (d *database) startGuard(t *testing.T, as *syscall.Credential) {
	t.Helper()
	d.guard = exec.Command("sh", "-c", `read -r _; "$0"/pg_ctl stop -m immediate -D "$1"/data; rm -rf "$1"`, d.bin, d.dir)
	d.guard.Dir = "/"
	d.guard.SysProcAttr = &syscall.SysProcAttr{Credential: as, Setpgid: true}
	if _, err := d.guard.StdinPipe(); err != nil { // it is closed when this process ends
		t.Fatal(err)
	}
	if err := d.guard.Start(); err != nil {
		t.Fatal(err)
	}
}

// crash sends SIGKILL to Patroni and all processes of PostgreSQL, and waits until they are gone.
func (d *database) crash(t *testing.T) {
	t.Helper()
	if d.guard.ProcessState != nil {
		return
	}
	for pids := d.processes(); len(pids) > 0; pids = d.processes() {
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
		}
		time.Sleep(20 * time.Millisecond)
	}
	_ = d.guard.Process.Kill()
	_ = d.guard.Wait() // it reports the signal

	// A killed server leaves a System V segment behind. Its lock file has the key and the ID.
	const segmentLine = 6
	lock, _ := os.ReadFile(filepath.Join(d.dir, "data", "postmaster.pid")) // missing if it never started
	var key, id int
	if lines := strings.Split(string(lock), "\n"); len(lines) > segmentLine {
		if _, err := fmt.Sscan(lines[segmentLine], &key, &id); err == nil {
			if out, err := exec.Command("ipcrm", "-m", strconv.Itoa(id)).CombinedOutput(); err != nil {
				t.Logf("remove the shared memory of %s: %v: %s", d.name, err, out)
			}
		}
	}
}

// processes returns the processes whose working directory is in d.dir. Each process of PostgreSQL has a
// session of its own, so no process group has them all.
func (d *database) processes() (pids []int) {
	entries, _ := os.ReadDir("/proc") // entries come and go
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if cwd, err := os.Readlink(filepath.Join("/proc", entry.Name(), "cwd")); err == nil && strings.HasPrefix(cwd+"/", d.dir+"/") {
			pids = append(pids, pid)
		}
	}
	return pids
}

// awaitRole waits until Patroni's health check of a role passes.
func (d *database) awaitRole(t *testing.T, role string) {
	t.Helper()
	await(t, "the "+d.name+" server is "+role, func(ctx context.Context) error {
		time.Sleep(200 * time.Millisecond) // each check costs Patroni a query
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+d.api+"/"+role, nil)
		if err != nil {
			return err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close() //nolint:errcheck // nothing was written
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("GET /%s: %s", role, response.Status)
		}
		return nil
	})
}

// awaitPrimary waits until the server takes writes. Patroni's check passes as soon as it has the lock,
// which is before the promotion.
func (d *database) awaitPrimary(t *testing.T) {
	t.Helper()
	d.awaitRole(t, "primary")
	await(t, "the "+d.name+" server is promoted", func(context.Context) error {
		if d.query(t, "SELECT pg_is_in_recovery()") != "f" {
			return errors.New("it is in recovery")
		}
		return nil
	})
}

// query runs SQL, and returns what psql prints.
func (d *database) query(t *testing.T, sql string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	psql := exec.CommandContext(ctx, filepath.Join(d.bin, "psql"), "-XAtq", "-c", sql, "postgres://postgres@"+d.addr)
	psql.Env = []string{} // no PG variables of the user
	out, err := psql.CombinedOutput()
	if err != nil {
		t.Fatalf("want the %s server to run %q: %v\n%s", d.name, sql, err, out)
	}
	return strings.TrimSpace(string(out))
}
