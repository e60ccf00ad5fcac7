//go:build unix && long

package program_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/doctor"
	"github.com/forkbikash/keyval/client/api"
)

// machineFindings lists the codes of findings that a busy or small machine can cause.
const machineFindings = "slow-log,slow-disk,clock-free,faster-store,few-files,quota-over-memory"

// diagnosis returns the findings of keyval doctor, except for those that a busy machine causes.
func diagnosis(t *testing.T, args ...string) (found []string, r doctor.Report, code int) {
	t.Helper()
	got := run(t, append([]string{"doctor", "-o=json", "-ignore=" + machineFindings}, args...)...)
	if err := json.Unmarshal([]byte(got.stdout), &r); err != nil {
		t.Fatalf("got %+v, want a report: %v", got, err)
	}
	for _, f := range r.Findings {
		found = append(found, strings.TrimSpace(f.Code+" "+f.Node))
	}
	return found, r, got.code
}

// A healthy cluster has no findings. Throttling, a killed member and a frozen one are diagnosed at
// once, even if the frozen one is the first endpoint.
func TestDoctor(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3, fast...)
	await(t, "a healthy cluster", func() error {
		found, r, code := diagnosis(t, "-endpoints="+c.nodes[1].HTTP, c.nodes[1].Dir)
		if code != 0 || len(found)+len(r.Unknown) > 0 || len(r.LogStores) != len(durableStores) {
			return fmt.Errorf("exit code %d, findings %q, unknown %v, log stores %v", code, found, r.Unknown, r.LogStores)
		}
		return nil
	})
	limit := func(perSecond int) {
		await(t, "a new rate limit", func() error {
			if a := c.nodes[0].ask(http.MethodPatch, "/settings", fmt.Sprintf(`{"max_requests_per_second":%d}`, perSecond)); a.status != http.StatusOK {
				return fmt.Errorf("got %v", a)
			}
			return nil
		})
	}
	limit(20)
	await(t, "a throttled member", func() error {
		for range 60 {
			c.nodes[1].ask(http.MethodGet, "/key/k", "")
		}
		if found, _, _ := diagnosis(t, "-endpoints="+c.nodes[0].HTTP); !slices.Contains(found, "throttled node1") {
			return fmt.Errorf("findings %q", found)
		}
		return nil
	})
	limit(0)
	kill9(c.nodes[1])
	if found, _, _ := diagnosis(t, "-endpoints="+c.nodes[0].HTTP); !slices.Contains(found, "no-answer node1") || strings.Contains(fmt.Sprint(found), "unreachable") {
		t.Errorf("right after the kill, got %q, want no-answer node1 and no network problems", found)
	}
	c.nodes[2].Signal(t, syscall.SIGSTOP)
	defer c.nodes[2].Signal(t, syscall.SIGCONT)
	await(t, "the end of the leader's term", func() error {
		s, err := c.nodes[0].status()
		if err == nil && s.Leader != nil {
			err = errors.New(s.Leader.ID + " leads")
		}
		return err
	})
	found, _, code := diagnosis(t, "-endpoints="+c.nodes[2].HTTP+","+c.nodes[0].HTTP)
	want := []string{"no-leader", "no-answer node1", "no-answer node2"}
	if !slices.Equal(found, want) || code != 1 {
		t.Errorf("got %q and exit code %d, want %q and 1", found, code, want)
	}
	var seen api.Overview
	if err := c.nodes[0].getJSON("/overview", &seen); err != nil {
		t.Fatal(err)
	}
	found = nil
	for _, f := range seen.Findings {
		if !strings.Contains(machineFindings, f.Code) {
			found = append(found, strings.TrimSpace(f.Code+" "+f.Node))
		}
	}
	if !slices.Equal(found, want) || len(seen.Members) != 3 || seen.Members[0].Appends == nil || seen.Members[1].Error == "" {
		t.Errorf("the overview at the only node that answers has %+v", seen)
	}
}

// A member's directory names the cluster to check, and where its nodes are.
func TestDoctorChecksTheClusterOfTheDirectory(t *testing.T) {
	t.Parallel()
	c, other := startCluster(t, "", 2), startCluster(t, "", 1).nodes[0]
	n, id := c.nodes[1], c.nodes[1].mustStatus().ClusterID
	await(t, "the node to record its peers", func() error {
		b, err := os.ReadFile(datadir.PeersFile(n.Dir))
		if err == nil && !strings.Contains(string(b), c.nodes[0].HTTP) {
			err = fmt.Errorf("got %s", b)
		}
		return err
	})
	kill9(n)
	if found, r, _ := diagnosis(t, n.Dir); r.ClusterID != id || !slices.Contains(found, "no-answer node1") || slices.Contains(found, "unchecked") {
		t.Errorf("with one member up: got %q about cluster %s, want no-answer node1 about %s", found, r.ClusterID, id)
	}
	kill9(c.nodes[0])
	for name, args := range map[string][]string{"a dead cluster": {n.Dir}, "another cluster": {"-endpoints=" + other.HTTP, n.Dir}} {
		if found, r, code := diagnosis(t, args...); code != 1 || !slices.Contains(found, "unchecked") || r.ClusterID != id {
			t.Errorf("%s: got %q about cluster %s and exit code %d, want unchecked about %s and 1", name, found, r.ClusterID, code, id)
		}
	}
}

// The archive reveals neither data nor credentials.
func TestDebugArchiveHasNoSecrets(t *testing.T) {
	t.Parallel()
	profiles := freeAddr(t)
	o := newOwnCluster(t)
	n := o.node("-metrics-addr=" + profiles)
	n.start("-secure")
	o.login(n)
	o.admit(n, 0)
	o.logIn(n)
	all := o.secrets()
	const key, value, user, password = "Schluessel-Rotkehlchen-1", "Wert-Zaunkoenig-2", "Nutzerin-Goldammer", "Passwort-Eisvogel-4"
	for text, what := range map[string]string{key: "a key", value: "a value", user: "a user", password: "a password"} {
		all[text], all[base64.StdEncoding.EncodeToString([]byte(text))], all[hex.EncodeToString([]byte(text))] = what, what, what
	}
	n.put(key, value)
	n.ask(http.MethodGet, "/key/"+key, "")
	file := filepath.Join(o.dir, "password")
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	o.does(0, "", "role", "add", "watchdog")
	o.does(0, "", "role", "grant-permission", "-right=metrics", "watchdog")
	o.does(0, "", "user", "add", "-roles=watchdog", "-password-file", file, user)
	o.does(0, user, "login", "-user", user, "-password-file", file, n.HTTP)

	// The metrics permission is sufficient.
	if got := runIn(t, o.dir, "doctor", "-ignore="+machineFindings); got.code != 0 || strings.Contains(got.stdout, "unknown") || !strings.Contains(got.stdout, "one-voter") {
		t.Errorf("the doctor says %+v", got)
	}
	// The node's certificate is also sufficient, for a user who can read the node's directory.
	if found, r, code := diagnosis(t, "-endpoints="+n.HTTP, n.Dir); !slices.Equal(found, []string{"one-voter"}) || len(r.Unknown) > 0 || code != 0 {
		t.Errorf("with the certificate of a node it finds %q with exit code %d, and does not know %v", found, code, r.Unknown)
	}
	archive := filepath.Join(o.dir, "debug.tar.gz")
	o.does(0, "README.txt", "debug", "-dir", n.Dir, "-metrics-addr", profiles, archive)
	if info, err := os.Stat(archive); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the archive is %v, %v", info, err)
	}
	files := unpack(t, archive)
	readme := files["keyval-debug/README.txt"]
	for _, want := range []string{
		"report.json", "settings.json", "cluster.json", "directory/marker.json", "directory/files.txt",
		"nodes/node0/status.json", "nodes/node0/readiness.json", "nodes/node0/diagnostics.json", "nodes/node0/metrics.txt",
		"profiles/" + strings.ReplaceAll(profiles, ":", "_") + "/goroutine.txt", "profiles/" + strings.ReplaceAll(profiles, ":", "_") + "/heap.pb.gz",
	} {
		if files["keyval-debug/"+want] == "" {
			t.Errorf("it lacks %s:\n%s", want, readme)
		}
	}
	if strings.Contains(readme, "could not be determined") {
		t.Error(readme)
	}
	for name, content := range files {
		all.lookIn(t, name, name+content)
	}
}

// unpack returns the files of an archive by name, and decompresses those that are compressed.
func unpack(t *testing.T, archive string) map[string]string {
	t.Helper()
	all := map[string]string{}
	files := tar.NewReader(bytes.NewReader(gunzip(t, []byte(readFile(t, archive)))))
	for {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(files)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(h.Name, ".gz") {
			content = gunzip(t, content)
		}
		all[h.Name] = string(content)
	}
}

func gunzip(t *testing.T, packed []byte) []byte {
	t.Helper()
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return content
}
