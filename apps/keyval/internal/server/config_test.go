package server

import (
	"bytes"
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/storage/bytesize"
)

func TestDefaultID(t *testing.T) {
	for _, c := range []struct{ addr, advertise, want string }{
		{"localhost:12000", "", "localhost:12000"},
		{":12000", "10.0.0.2:12000", "10.0.0.2:12000"},
		{"[::1]:12000", "", "::1:12000"},
		{"a-name", "", "a-name"},
	} {
		if got := (Config{RaftAddr: c.addr, RaftAdvertise: c.advertise}).defaultID(); got != c.want {
			t.Errorf("%s advertised as %q: got %q, want %q", c.addr, c.advertise, got, c.want)
		}
	}
}

// Clients that verify certificates may reach a node by names that it does not listen on.
func TestHostsInTheCertificate(t *testing.T) {
	f := NewFlags(plugs.Builtin())
	c, err := f.Config(func(name string) string {
		return map[string]string{
			"KEYVAL_HADDR": "0.0.0.0:11000", "KEYVAL_HADDR_ADV": "keyval-0.peers:11000",
			"KEYVAL_RADDR": "0.0.0.0:12000", "KEYVAL_RADDR_ADV": "keyval-0.peers:12000",
			"KEYVAL_CERT_HOSTS": "keyval,10.0.0.9,keyval-0.peers",
		}[name]
	})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"keyval-0.peers", "localhost", "127.0.0.1", "::1", "keyval", "10.0.0.9"}
	if got := c.hosts(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, wrong := range []string{"", "keyval,", "keyval:11000", "https://keyval", "a b"} {
		if err := hostList(new([]string))(wrong); err == nil {
			t.Errorf("-cert-hosts %q is taken", wrong)
		}
	}
}

// hashicorp/raft logs the time since it last heard from a peer as "time".
func TestLogKeepsTimestampKey(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		var out bytes.Buffer
		Config{LogFormat: format}.Logger(&out).Warn("failed to contact", "time", 150*time.Millisecond)
		line := out.String()
		if strings.Count(line, "time") != 1 || strings.Count(line, "duration") != 1 {
			t.Errorf("got %s, want one time, and a duration", line)
		}
		var event struct{ Time time.Time }
		if format == "json" {
			if err := json.Unmarshal(out.Bytes(), &event); err != nil || event.Time.IsZero() {
				t.Errorf("got %s, %v", line, err)
			}
		}
	}
}

// The Kubernetes manifest follows docs/production.md: the memory is five times the quota, plus 512 MiB.
func TestManifestQuotaFitsItsMemory(t *testing.T) {
	manifest, err := os.ReadFile("../../../../deploy/kubernetes/open/statefulset.yaml")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?s)KEYVAL_INITIAL_QUOTA\s+value: (\S+).*limits:\s+memory: (\S+)`).FindStringSubmatch(string(manifest))
	if m == nil {
		t.Fatal("the manifest sets no quota or no memory limit")
	}
	c, err := NewFlags(plugs.Builtin()).Config(func(name string) string { return map[string]string{"KEYVAL_INITIAL_QUOTA": m[1]}[name] })
	if err != nil {
		t.Fatal(err)
	}
	memory, err := bytesize.Parse(m[2] + "B")
	if quota := c.Settings.GetQuotaBytes(); err != nil || quota == 0 || 5*quota+512<<20 > uint64(memory) {
		t.Errorf("got a quota of %d with %d bytes of memory (%v), want five times the quota and 512 MiB", quota, memory, err)
	}
}

// Package node scales the threshold only if it is 0.
func TestSnapshotFlagsFixTheThreshold(t *testing.T) {
	for _, test := range []struct {
		name, value string
		want        uint64
	}{
		{"", "", 0},
		{"KEYVAL_SNAPSHOT_BYTES", "1GiB", 0},
		{"KEYVAL_SNAPSHOT_THRESHOLD", "8192", 8192},
		{"KEYVAL_SNAPSHOT_THRESHOLD", "100", 100},
		{"KEYVAL_SNAPSHOT_INTERVAL", "2m", 8192},
		{"KEYVAL_TRAILING_LOGS", "100", 8192},
	} {
		c, err := NewFlags(plugs.Builtin()).Config(func(name string) string { return map[string]string{test.name: test.value}[name] })
		if got := c.timing().SnapshotThreshold; got != test.want || err != nil {
			t.Errorf("%s=%s: got %d, %v, want %d", test.name, test.value, got, err, test.want)
		}
	}
}
