package etcdflags

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

// sample resembles etcd's sample configuration file.
const sample = `
name: 'a'
data-dir: /var/lib/etcd
wal-dir:
snapshot-count: 1000
heartbeat-interval: 100
election-timeout: 2000
quota-backend-bytes: 0
listen-peer-urls: https://10.0.0.1:2380
listen-client-urls: "https://10.0.0.1:2379, https://127.0.0.1:2379"
max-snapshots: 5
cors:
initial-advertise-peer-urls: https://10.0.0.1:2380
advertise-client-urls: https://10.0.0.1:2379
discovery:
discovery-fallback: 'proxy'
initial-cluster: a=https://10.0.0.1:2380,b=https://10.0.0.2:2380
initial-cluster-token: 'etcd-cluster-1'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
proxy: 'off'
client-transport-security:
  cert-file: c
  key-file: k
  client-cert-auth: true
  trusted-ca-file: ca
  auto-tls: false
peer-transport-security:
  cert-file: pc
  key-file: pk
  client-cert-auth: true
  trusted-ca-file: pca
  allowed-cn:
  auto-tls: true
watch-progress-notify-interval: 5000000000
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
log-level: debug
logger: zap
log-outputs: [stderr, stdout]
force-new-cluster: false
auto-compaction-mode: revision
auto-compaction-retention: "1000"
unheard-of: 1
`

func write(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "etcd.yaml")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestConfigFile(t *testing.T) {
	name := write(t, sample)
	for _, line := range [][]string{{"--config-file", name, "--name", "b"}, {"ETCD_CONFIG_FILE=" + name, "ETCD_NAME=b"}} {
		n, got, err := start(line...)
		if err != nil {
			t.Fatal(err)
		}
		if got.ID != "a" || got.Dir != "/var/lib/etcd" || got.HTTPAddr != "10.0.0.1:2379" || !slices.Equal(got.AlsoHTTP, []string{"127.0.0.1:2379"}) ||
			!slices.Equal(got.Peers, []string{"10.0.0.2:2380"}) || got.BootstrapExpect != 2 || got.ClusterToken != "etcd-cluster-1" {
			t.Errorf("got %+v", got)
		}
		if want := (certs.Files{CA: "pca", Cert: "pc", Key: "pk"}); got.Certs != (server.Certs{Files: want}) {
			t.Errorf("got %+v for Raft", got.Certs)
		}
		if h := got.HTTPS; h.Cert != "c" || h.Key != "k" || h.Clients != "ca" || !strings.Contains(h.CipherSuites, "SHA256,TLS_") {
			t.Errorf("got %+v for HTTPS", h)
		}
		if got.Raft.SnapshotThreshold != 1000 || got.Raft.HeartbeatTimeout != 2*time.Second || got.WatchProgress != 5*time.Second || got.KeepRevisions != 1000 {
			t.Errorf("got %+v, %v", got.Raft, got.WatchProgress)
		}
		if !slices.Equal(n.Outputs, []string{"stderr", "stdout"}) || !slices.Equal(n.given.unknown, []string{"unheard-of"}) {
			t.Errorf("got outputs %q, strangers %q", n.Outputs, n.given.unknown)
		}
	}
}

func TestInvalidConfigFile(t *testing.T) {
	for text, want := range map[string]string{
		"name: a/b":                                    `name in`,
		"- name":                                       "cannot unmarshal",
		"peer-transport-security: x":                   "peer-transport-security is not a mapping of names",
		"client-transport-security: [a]":               "client-transport-security is not a mapping of names",
		"initial-cluster-state: sometimes":             "use new or existing",
		"discovery: http://x":                          "keyval does not have this",
		"peer-transport-security:\n  allowed-cn: [x]":  "peer-transport-security.allowed-cn in",
		strings.Repeat("# why\n", 200_000) + "name: b": "larger than 1MiB",
	} {
		_, _, err := start("--config-file", write(t, text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.100s: got %v, want %s", text, err, want)
		}
	}
}

// Messages about a file are the same on every run.
func TestConfigFileMessagesAreDeterministic(t *testing.T) {
	file := write(t, "z: 1\ny: 1\nx: 1\nclient-transport-security: {w: 1, v: 1}")
	wrong := write(t, "strict-reconfig-check: x\npre-vote: x\nmemory-mlock: x\nenable-pprof: x")
	for range 10 {
		n, _, err := start("--config-file", file)
		if want := []string{"client-transport-security.v", "client-transport-security.w", "x", "y", "z"}; err != nil || !slices.Equal(n.given.unknown, want) {
			t.Fatalf("got strangers %q, %v, want %q", n.given.unknown, err, want)
		}
		if _, _, err = start("--config-file", wrong); err == nil || !strings.HasPrefix(err.Error(), "enable-pprof in") {
			t.Fatalf("got %v, want the first that is wrong", err)
		}
	}
}

// Every etcd flag is known, and has exactly one meaning.
func TestFlagTablesAreComplete(t *testing.T) {
	count := len(unusedSwitches) + len(unusedValues) + len(refused)
	for _, g := range groups {
		count += len(g.flags)
	}
	if count != len(known) {
		t.Errorf("%d flags have %d names: one is in two tables", count, len(known))
	}
	for _, section := range sections {
		for _, name := range section {
			if _, ok := known[name]; !ok {
				t.Errorf("no flag is called %s", name)
			}
		}
	}
}
