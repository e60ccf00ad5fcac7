//go:build long

package program_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// A terminal translates line endings, which would corrupt a backup.
func TestBackupToATerminalIsRefused(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 1)
	term := openTerminal(t, c)
	for _, command := range []string{"backup", "debug"} {
		term.types("$KEYVAL " + command + " -; echo $? is the code\n")
		term.shows("standard output is a terminal")
		term.shows("2 is the code")
	}
}

// A message after the data would corrupt it.
func TestBackupToDevStdout(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 1)
	for _, command := range []string{"backup", "debug"} {
		r := runIn(t, c.dir, command, "-endpoints", c.nodes[0].HTTP, "/dev/stdout")
		if _, message, found := strings.Cut(r.stdout, "wrote /dev/stdout"); r.code != 0 || r.stdout == "" || found {
			t.Errorf("%s exited with %d after %d bytes and the message %q: %s", command, r.code, len(r.stdout), message, r.stderr)
		}
	}
}

// The newest backup is kept even if the clock was set back, so that its name sorts first.
func TestNewestBackupIsKept(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 1)
	bin, backups := filepath.Join(c.dir, "bin"), filepath.Join(c.dir, "backups")
	for _, dir := range []string{bin, backups} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(binary, filepath.Join(bin, "keyval")); err != nil {
		t.Fatal(err)
	}
	if err := harness.WriteProgram(filepath.Join(bin, "date"), "#!/bin/sh\necho \"$NOW\"\n"); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		now  string
		want []string
	}{
		{"20261210-030000", []string{"20261210-030000"}},
		{"20261211-030000", []string{"20261210-030000", "20261211-030000"}},
		{"20261212-030000", []string{"20261211-030000", "20261212-030000"}},
		{"20200101-000012", []string{"20200101-000012", "20261212-030000"}},
	} {
		cmd := exec.CommandContext(t.Context(), "sh", "../../../../deploy/package/backup.sh", backups, "2")
		cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + c.dir, "NOW=" + test.now, "KEYVAL_ENDPOINTS=" + c.nodes[0].HTTP}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		files, err := filepath.Glob(filepath.Join(backups, "*"))
		if err != nil {
			t.Fatal(err)
		}
		got := make([]string, len(files))
		for i, file := range files {
			got[i] = strings.TrimSuffix(strings.TrimPrefix(filepath.Base(file), "keyval-"), ".backup")
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("after the backup of %s there are %q, want %q", test.now, got, test.want)
		}
	}
}

// Restoring another cluster's users invalidates all token files. The command explains how to log in,
// and that advice works.
func TestLoginAfterUsersAreRestored(t *testing.T) {
	t.Parallel()
	old, o := startOwn(t, 1), startOwn(t, 1)
	file := filepath.Join(o.dir, "backup")
	old.logIn(old.nodes[0])
	old.does(0, "", "backup", file)
	o.logIn(o.nodes[0])
	o.does(0, "", "user", "add", "-no-password", "-roles=root", "ops")
	token := filepath.Join(o.dir, "ops.token")
	if err := os.WriteFile(token, []byte(runIn(t, o.dir, "token", "add", "-user=ops", "ops").stdout), 0o600); err != nil {
		t.Fatal(err)
	}
	o.does(0, "ops", "login", "-token-file", token, o.nodes[0].HTTP)
	if got := runIn(t, o.dir, "restore", "-access", file); got.code != 1 || !strings.Contains(got.stderr, "log in as a user who is") {
		t.Errorf("restore -access as ops: got %+v, want exit code 1 and a remedy", got)
	}
	o.logIn(o.nodes[0])
	if got := runIn(t, o.dir, "restore", "-access", file); got.code != 0 || !strings.Contains(got.stderr, "keyval user passwd") || !strings.Contains(got.stderr, "keyval cert rotate") {
		t.Fatalf("restore -access: got %+v, want exit code 0 and the commands that set a password and replace the CA", got)
	}
	password := filepath.Join(o.dir, "password")
	if err := os.WriteFile(password, []byte("geheim"), 0o600); err != nil {
		t.Fatal(err)
	}
	dir := own.Folder(o.nodes[0].security())
	got := run(t, "user", "passwd", "-password-file", password, "-endpoints", o.nodes[0].HTTP,
		"-ca", filepath.Join(string(dir), "ca.crt"), "-cert", filepath.Join(string(dir), "node.crt"), "-key", filepath.Join(string(dir), "node.key"), "root")
	if got.code != 0 || !strings.Contains(got.stdout, "root") {
		t.Errorf("user passwd: got %+v, want that the password of root was changed", got)
	}
	o.does(0, "as root", "login", "-user=root", "-password-file", password, o.nodes[0].HTTP)
	o.does(0, "", "restore", file)
	if got := runIn(t, o.dir, "events").stdout; strings.Count(got, "replaced all keys, users") != 1 {
		t.Errorf("got the events\n%s\nwant that only the first restore replaced the users", got)
	}
}

// A command must not report success for a file whose name a power loss can take.
func TestCommandsSyncTheDirectory(t *testing.T) {
	t.Parallel()
	harness.NeedCommand(t, "strace", "strace", "true")
	c := startCluster(t, "wal", 1)
	n := c.nodes[0]
	n.put("user1", "batman")
	check := func(args ...string) {
		t.Helper()
		for errno, fails := range map[string]bool{"EIO": true, "EINVAL": false} { // EINVAL: it is not supported
			dir := t.TempDir()
			inject := []string{"-f", "-o", os.DevNull, "-P", dir, "-e", "inject=fsync:error=" + errno, binary}
			cmd := exec.CommandContext(t.Context(), "strace", slices.Concat(inject, args)...)
			cmd.Dir, cmd.Env = dir, []string{"HOME=" + c.dir, "KEYVAL_ENDPOINTS=" + n.HTTP}
			out, err := cmd.CombinedOutput()
			if (err != nil) != fails || strings.Contains(string(out), "power loss") != fails {
				t.Errorf("%s with %s: got error %v, want failure %t:\n%s", args, errno, err, fails, out)
			}
		}
	}
	backup := filepath.Join(c.dir, "backup")
	if r := runIn(t, c.dir, "backup", "-endpoints", n.HTTP, backup); r.code != 0 {
		t.Fatal(r.stderr)
	}
	check("backup", "file")
	check("export", "-file", "file")
	check("restore", "-yes", "-save", "file", backup)
	check("cert", "init", ".")
	check("cert", "init", "new/ca")
	kill9(n)
	check("log", "backup", "-file", "file", n.Dir)
}

// The parent of a symbolic link is not the directory that holds the link.
func TestRestoreNamesTheSavedFile(t *testing.T) {
	t.Parallel()
	n, dir := startCluster(t, "wal", 1).nodes[0], t.TempDir()
	n.put("user1", "batman")
	if err := os.Symlink(t.TempDir(), filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	runIn(t, dir, "backup", "-endpoints", n.HTTP, "backup")
	r := runIn(t, dir, "restore", "-endpoints", n.HTTP, "-yes", "-save", "link/../saved", "backup")
	_, advice, found := strings.Cut(r.stderr, "run:\n  keyval ")
	if !found {
		t.Fatalf("got no command to return with:\n%s", r.stderr)
	}
	advice, _, _ = strings.Cut(advice, "\n")
	if r := runIn(t, dir, append(strings.Fields(advice), "-yes")...); r.code != 0 {
		t.Errorf("%s: %s", advice, r.stderr)
	}
}
