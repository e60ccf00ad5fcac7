package etcdflags

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

// warnings returns what a configuration logs at the level warn.
func warnings(t *testing.T, words ...string) string {
	t.Helper()
	n, _, err := start(words...)
	if err != nil {
		t.Fatalf("%s: %v", words, err)
	}
	var out bytes.Buffer
	n.Log(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn})))
	return out.String()
}

func TestWarnings(t *testing.T) {
	member := t.TempDir()
	if err := os.Mkdir(filepath.Join(member, "member"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ line, want string }{
		{"--max-request-bytes 33554432 --max-txn-ops 100000", ""},
		{"--max-request-bytes 104857600", "flag=--max-request-bytes given=104857600 limit=33554432"},
		{"ETCD_MAX_TXN_OPS=2000000", "flag=ETCD_MAX_TXN_OPS given=2000000 limit=1048576"},

		{"--feature-gates LeaseCheckpoint=true --experimental-enable-lease-checkpoint", ""},

		{"ETCD_ENABLE_V2=true", "keyval has no v2 API"},
		{"ETCD_EXPERIMENTAL_ENABLE_V2V3=/v2", "keyval has no v2 API"},
		{"ETCD_PROXY=on", "needs no proxy"},
		{"ETCD_EXPERIMENTAL_ENABLE_DISTRIBUTED_TRACING=true", "-trace-endpoint"},
		{"ETCD_DISCOVERY=http://d --initial-cluster default=http://localhost:2380", "name=ETCD_DISCOVERY"},
		{"ETCD_DISCOVERY=http://d ETCD_DATA_DIR=" + member, "name=ETCD_DISCOVERY"},
		{"ETCD_ENABLE_V2=false ETCD_PROXY=off ETCD_DEBUG=yes ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=on", ""},
	} {
		if got := warnings(t, strings.Fields(tt.line)...); tt.want == "" && got != "" || !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.line, got, tt.want)
		}
	}
}

// What etcd 3.7 would not ignore, or what would split a cluster, is no leftover.
func TestRejectsWhatIsNoLeftover(t *testing.T) {
	for _, line := range []string{"ETCD_DISCOVERY=http://d", "ETCD_ENABLE_V2=true --enable-v2", "ETCD_ENABLE_DISTRIBUTED_TRACING=true"} {
		if _, _, err := start(strings.Fields(line)...); err == nil || !strings.Contains(err.Error(), "keyval does not have this") {
			t.Errorf("%s: got %v, want a refusal", line, err)
		}
	}
}

func TestCurrentNameWins(t *testing.T) {
	current, old := "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL=5s", "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=1s"
	for _, environ := range [][]string{{current, old}, {old, current}} {
		if _, cfg, err := start(environ...); err != nil || cfg.WatchProgress != 5*time.Second {
			t.Errorf("%s: got %v, %v, want 5s", environ, cfg.WatchProgress, err)
		}
	}
}

// etcd reads all of these.
func TestConfigFileForms(t *testing.T) {
	const metrics = "listen-metrics-urls: http://localhost:1\n"
	for text, holds := range map[string]func(server.Config) bool{
		"":                                     func(c server.Config) bool { return c.ID == "default" },
		"# nothing":                            func(c server.Config) bool { return c.ID == "default" },
		"quota-backend-bytes: 8.589934592e+09": func(c server.Config) bool { return c.Settings.GetQuotaBytes() == 8<<30 },
		"max-request-bytes: 1_000_000":         func(c server.Config) bool { return c.Settings.GetMaxValueBytes() == 1e6 },
		"grpc-keepalive-min-time: 2e+09":       func(c server.Config) bool { return c.Keepalive.MinTime == 2*time.Second },
		"grpc-keepalive-min-time: 5":           func(c server.Config) bool { return c.Keepalive.MinTime == time.Millisecond },
		"grpc-keepalive-timeout: 3s":           func(c server.Config) bool { return c.Keepalive.Timeout == 3*time.Second },
		"snapshot-count: 0":                    func(c server.Config) bool { return c.Raft.SnapshotThreshold == usualSnapshotCount },
		metrics + "enable-pprof: Yes":          func(c server.Config) bool { return c.Profiles },
		metrics + "enable-pprof: off":          func(c server.Config) bool { return !c.Profiles },
		"name: a\nname: b":                     func(c server.Config) bool { return c.ID == "b" },
		"Name: a":                              func(c server.Config) bool { return c.ID == "a" },
		"name: 2024-01-02":                     func(c server.Config) bool { return c.ID == "2024-01-02" },
		"\ufeff---\r\nname: a\r\n":             func(c server.Config) bool { return c.ID == "a" },
		"version: '3.5'\nname: a":              func(c server.Config) bool { return c.ID == "a" },
		"enable-v2: true\nproxy: on\nname: a":  func(c server.Config) bool { return c.ID == "a" },

		"listen-client-urls: https://h:1\nx: &tls {cert-file: a, key-file: k}\nclient-transport-security: {<<: *tls, cert-file: b, cert-file: c, 1: no}": func(c server.Config) bool {
			return c.HTTPS.Cert == "c" && c.HTTPS.Key == "k"
		},
	} {
		if _, cfg, err := start("--config-file", write(t, text)); err != nil || !holds(cfg) {
			t.Errorf("%q: got %+v, %v", text, cfg, err)
		}
	}
}
