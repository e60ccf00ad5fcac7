//go:build linux

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// startUnit runs the package's unit as systemd would.
func (r root) startUnit(t *testing.T) {
	t.Helper()
	unit := r.read(t, "/usr/lib/systemd/system/keyval.service")
	value := func(name string) string {
		m := regexp.MustCompile(`(?m)^` + name + `=(.*)$`).FindStringSubmatch(unit)
		if m == nil {
			t.Fatalf("the unit has no %s", name)
		}
		return m[1]
	}
	u := user{root: r, env: []string{value("Environment")}}
	for line := range strings.Lines(r.read(t, strings.TrimPrefix(value("EnvironmentFile"), "-"))) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			u.env = append(u.env, line)
		}
	}
	for line := range strings.Lines(r.read(t, "/etc/passwd")) {
		if f := strings.Split(line, ":"); f[0] == value("User") {
			uid, errUID := strconv.ParseUint(f[2], 10, 32)
			gid, errGID := strconv.ParseUint(f[3], 10, 32)
			if errUID != nil || errGID != nil {
				t.Fatal(errUID, errGID)
			}
			u.uid, u.gid = uint32(uid), uint32(gid)
		}
	}
	if u.uid == 0 {
		t.Fatalf("there is no user %s, or it is root", value("User"))
	}
	for _, dir := range []string{"/var/lib/" + value("StateDirectory"), "/var/log/" + value("LogsDirectory")} {
		if err := os.MkdirAll(r.path(dir), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Chown(r.path(dir), int(u.uid), int(u.gid)); err != nil {
			t.Fatal(err)
		}
	}
	u.serves(t, strings.Fields(value("ExecStart"))...)
}

// step is an action from docs/install.md, with its expected result.
type step struct {
	do      string
	says    string
	manager string // the expected calls to the service manager
}

func (r root) take(t *testing.T, s step) {
	t.Helper()
	documented(t, "sudo "+s.do)
	if said := (user{root: r}).run(t, "/bin/sh", "-c", "yes | "+s.do); !strings.Contains(said, s.says) {
		t.Errorf("%s: got %q, want %q", s.do, said, s.says)
	}
	if told := r.toldManager(t); told != s.manager {
		t.Errorf("%s: the service manager was told %q, want %q", s.do, told, s.manager)
	}
}

func documented(t *testing.T, line string) {
	t.Helper()
	page, err := os.ReadFile("docs/install.md")
	if err != nil || !strings.Contains(string(page), "\n"+line+"\n") {
		t.Errorf("docs/install.md does not have %q: %v", line, err)
	}
}

const (
	config = "/etc/keyval.env"
	data   = "/var/lib/keyval"
	audit  = "/var/log/keyval/audit.log"
)

// An older and a newer package are built once for all cases.
func TestInstalled(t *testing.T) {
	needRoot(t)
	older, newer := packaged(t, "v0.2.0-rc.1"), packaged(t, "v0.2.0")
	t.Run("deb", func(t *testing.T) { tryDeb(t, older, newer) })
	t.Run("rpm", func(t *testing.T) { tryRPM(t, older, newer) })
	t.Run("image", func(t *testing.T) { tryImage(t, newer) })
}

func tryDeb(t *testing.T, olderDir, newerDir string) {
	r := newDebian(t)
	const install = "apt install ./keyval_*_amd64.deb"
	older := r.put(t, olderDir, "*.deb")
	r.take(t, step{install, "systemctl enable --now keyval", "daemon-reload"})
	mine := "\n" + strings.Join(addresses(t), "\n") + "\nKEYVAL_AUDIT_LOG=" + audit + "\n"
	r.write(t, config, r.read(t, config)+mine, 0o600)
	r.startUnit(t)

	if err := os.Remove(older); err != nil {
		t.Fatal(err)
	}
	r.put(t, newerDir, "*.deb")
	r.take(t, step{install, "", "daemon-reload, try-restart keyval.service keyval-archive.service"})
	if !strings.HasSuffix(r.read(t, config), mine) {
		t.Errorf("the upgrade has changed %s", config)
	}
	r.startUnit(t)
	for _, name := range []string{"/usr/share/man/man1/keyval.1.gz", "/usr/share/doc/keyval/copyright", "/usr/share/bash-completion/completions/keyval"} {
		if !strings.Contains((user{root: r}).run(t, "dpkg", "-L", "keyval"), name+"\n") {
			t.Errorf("it has no %s", name)
		}
	}

	r.take(t, step{"apt remove keyval", "the data is still in " + data, "disable --now keyval.service keyval-backup.timer keyval-archive.service keyval-archive-verify.timer, daemon-reload"})
	if r.has("/usr/bin/keyval") || !r.has(config) || !r.has(data) {
		t.Error("removed, it has left its program, or taken settings or data")
	}
	r.take(t, step{"apt purge keyval", "deleted the data in " + data, ""})
	if r.has(config) || r.has(data) || !r.has(audit) {
		t.Error("purged, it has left settings or data, or deleted the audit log")
	}
}

// The package's scripts need only what every Linux has.
func tryRPM(t *testing.T, olderDir, newerDir string) {
	if _, err := exec.LookPath("rpm"); err != nil {
		t.Skipf("it installs the package (package rpm): %v", err)
	}
	r := newDebian(t)
	rpm := func(args ...string) string {
		t.Helper()
		out, err := exec.Command("rpm", append([]string{"--root", string(r), "--nodeps"}, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("rpm %v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	documented(t, "sudo rpm -U keyval-*.x86_64.rpm")
	documented(t, "sudo rpm -e keyval")
	older, newer := r.put(t, olderDir, "*.rpm"), r.put(t, newerDir, "*.rpm")
	if said := rpm("-U", older); !strings.Contains(said, "systemctl enable --now keyval") {
		t.Errorf("installed, it says %q", said)
	}
	mine := "\n" + strings.Join(addresses(t), "\n") + "\n"
	r.write(t, config, r.read(t, config)+mine, 0o600)
	r.startUnit(t)
	rpm("-U", newer)
	if !strings.HasSuffix(r.read(t, config), mine) {
		t.Errorf("the upgrade has changed %s", config)
	}
	r.startUnit(t)
	if said := rpm("-e", "keyval"); !strings.Contains(said, "the data is still in "+data) || r.has("/usr/bin/keyval") || !r.has(data) {
		t.Errorf("removed, it has left its program, or taken data; it says %q", said)
	}
	const want = "daemon-reload, daemon-reload, try-restart keyval.service keyval-archive.service, disable --now keyval.service keyval-backup.timer keyval-archive.service keyval-archive-verify.timer, daemon-reload"
	if told := r.toldManager(t); told != want {
		t.Errorf("the service manager was told\n%s, want\n%s", told, want)
	}
}

// Building the same source in another directory, as on another machine, yields the same bytes.
func TestBuildIsReproducible(t *testing.T) {
	files, err := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		t.Fatal(err)
	}
	elsewhere := t.TempDir()
	copying := exec.Command("cp", append([]string{"--parents", "-t", elsewhere}, existing(strings.Split(strings.Trim(string(files), "\x00"), "\x00"))...)...)
	if out, err := copying.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	making := exec.Command("make", "package", "PLATFORMS=linux/amd64", "ETCD_IMAGE=", "VERSION="+os.Getenv("VERSION"), "SOURCE_DATE_EPOCH="+os.Getenv("SOURCE_DATE_EPOCH"))
	making.Dir = elsewhere
	making.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "MAKE") || strings.HasPrefix(v, "GOWORK=") })
	if out, err := making.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	sums := func(dir string) string {
		text, err := os.ReadFile(filepath.Join(dir, "dist", "packages", "SHA256SUMS"))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	if here, there := sums("."), sums(elsewhere); here != there || strings.Count(here, "\n") < 5 {
		t.Errorf("got\n%s\nand in another directory\n%s", here, there)
	}
}

// existing omits files whose deletion is not committed yet.
func existing(files []string) []string {
	return slices.DeleteFunc(files, func(name string) bool {
		_, err := os.Lstat(name)
		return err != nil
	})
}
