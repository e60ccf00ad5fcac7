package etcdflags

import (
	"bytes"
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
)

// start parses words as flags. Leading words that begin with a capital are environment variables.
func start(words ...string) (n *Node, cfg server.Config, err error) {
	var environ []string
	for len(words) > 0 && words[0] != "" && words[0][0] >= 'A' && words[0][0] <= 'Z' {
		environ, words = append(environ, words[0]), words[1:]
	}
	if n, err = Read(words, environ); err != nil || n.Version {
		return n, cfg, err
	}
	cfg, err = n.Config(server.NewFlags(plugs.Builtin()), func(name string) string {
		for _, variable := range environ {
			if text, ok := strings.CutPrefix(variable, name+"="); ok {
				return text
			}
		}
		return ""
	})
	return n, cfg, err
}

const three = " --initial-cluster a=http://h1:2380,b=http://h2:2380,c=http://h3:2380"

func TestConfig(t *testing.T) {
	// etcd's defaults.
	base := func() server.Config {
		_, c, err := start()
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	peers := []string{"h2:2380", "h3:2380"}
	for _, tt := range []struct {
		line string
		want func(*server.Config)
	}{
		{"", func(c *server.Config) {
			c.ID, c.Dir = "default", "default.etcd"
			c.HTTPAddr, c.HTTPAdvertise, c.RaftAddr, c.RaftAdvertise = "localhost:2379", "localhost:2379", "localhost:2380", "localhost:2380"
			c.PeerPort = true
			c.ClusterToken, c.LogFormat, c.Ready = "etcd-cluster", "json", "ready to serve client requests"
		}},
		{"--name a --data-dir=/d", func(c *server.Config) { c.ID, c.Dir = "a", "/d" }},
		{"-name=a", func(c *server.Config) { c.ID, c.Dir = "a", "a.etcd" }},
		{"ETCD_NAME=a ETCD_DATA_DIR=/d", func(c *server.Config) { c.ID, c.Dir = "a", "/d" }},
		{"ETCD_NAME=a --name b", func(c *server.Config) { c.ID, c.Dir = "b", "b.etcd" }},
		{"ETCD_NAME=a --name=", func(*server.Config) {}},
		{"KEYVAL_LOG_STORE=wal KEYVAL_LOG_FORMAT=text KEYVAL_ID=x", func(c *server.Config) { c.LogStore.Name, c.LogFormat = "wal", "text" }},

		// Listen and advertise addresses.
		{"--listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://h1:2379", func(c *server.Config) { c.HTTPAddr, c.HTTPAdvertise = "0.0.0.0:2379", "h1:2379" }},
		{"--listen-client-urls http://0.0.0.0:79 --advertise-client-urls http://0.0.0.0:79", func(c *server.Config) { c.HTTPAddr, c.HTTPAdvertise = "0.0.0.0:79", "localhost:79" }},
		{"--listen-client-urls http://127.0.0.1:79,http://10.0.0.1:79 --listen-client-http-urls http://10.0.0.1:80", func(c *server.Config) {
			c.HTTPAddr, c.HTTPAdvertise, c.AlsoHTTP = "127.0.0.1:79", "127.0.0.1:79", []string{"10.0.0.1:79", "10.0.0.1:80"}
		}},
		{"--listen-metrics-urls http://127.0.0.1:81,http://10.0.0.1:81 --enable-pprof", func(c *server.Config) {
			c.MetricsAddr, c.AlsoMetrics, c.Profiles = "127.0.0.1:81", []string{"10.0.0.1:81"}, true
		}},
		{"--listen-peer-urls http://0.0.0.0:2380", func(c *server.Config) { c.RaftAddr, c.RaftAdvertise = "0.0.0.0:2380", "localhost:2380" }},
		{"--listen-peer-urls http://127.0.0.1:80,http://10.0.0.1:80 --initial-advertise-peer-urls http://10.0.0.1:80", func(c *server.Config) {
			c.RaftAddr, c.RaftAdvertise = "10.0.0.1:80", "10.0.0.1:80"
		}},

		// Cluster formation.
		{"--name a --listen-client-urls http://0.0.0.0:79 --advertise-client-urls http://localhost:79 --listen-peer-urls http://0.0.0.0:80" + three, func(c *server.Config) {
			c.ID, c.Dir, c.HTTPAddr, c.HTTPAdvertise, c.RaftAddr, c.RaftAdvertise = "a", "a.etcd", "0.0.0.0:79", "h1:79", "0.0.0.0:80", "h1:2380"
			c.Peers, c.BootstrapExpect = peers, 3
		}},
		{"--name a --listen-client-urls http://h1:79 --initial-advertise-peer-urls http://h1:2380 --initial-cluster-state existing --initial-cluster-token x" + three, func(c *server.Config) {
			c.ID, c.Dir, c.HTTPAddr, c.HTTPAdvertise, c.RaftAdvertise = "a", "a.etcd", "h1:79", "h1:79", "h1:2380"
			c.Peers, c.ClusterToken = peers, "x"
		}},
		{"--name a --listen-client-urls http://127.0.0.1:79 --listen-peer-urls http://h1:2380" + three, func(c *server.Config) {
			c.ID, c.Dir, c.HTTPAddr, c.HTTPAdvertise, c.RaftAddr, c.RaftAdvertise = "a", "a.etcd", "127.0.0.1:79", "127.0.0.1:79", "h1:2380", "h1:2380"
			c.Peers, c.BootstrapExpect = peers, 3
		}},
		{"--initial-cluster default=http://localhost:2380", func(*server.Config) {}},
		{"KEYVAL_JOIN=h2:2379 --name a --listen-client-urls http://h1:79" + three, func(c *server.Config) {
			c.ID, c.Dir, c.HTTPAddr, c.HTTPAdvertise, c.RaftAdvertise = "a", "a.etcd", "h1:79", "h1:79", "h1:2380"
			c.Join = []string{"http://h2:2379"}
		}},

		{"KEYVAL_JOIN=localhost:1 --initial-cluster-state existing", func(c *server.Config) { c.Join = []string{"http://localhost:1"} }},

		// Certificates.
		{"--listen-client-urls http://127.0.0.1:78,https://h:79 --advertise-client-urls http://127.0.0.1:78,https://h:79 --cert-file c --key-file k --trusted-ca-file ca", func(c *server.Config) {
			c.HTTPAddr, c.HTTPAdvertise, c.PlainHTTP = "h:79", "h:79", []string{"127.0.0.1:78"}
			c.HTTPS = server.HTTPS{Cert: "c", Key: "k", Clients: "ca", SharedAuthority: true, IgnoreNames: true}
		}},
		{"--listen-client-urls https://h:79 --listen-client-http-urls http://h:78 --auto-tls", func(c *server.Config) {
			c.HTTPAddr, c.HTTPAdvertise, c.PlainHTTP, c.HTTPS = "h:79", "h:79", []string{"h:78"}, server.HTTPS{Auto: true}
		}},
		{"--listen-client-urls https://h:79 --cert-file c --key-file k --trusted-ca-file ca --client-cert-auth --tls-min-version TLS1.3", func(c *server.Config) {
			c.HTTPAddr, c.HTTPAdvertise = "h:79", "h:79"
			c.HTTPS = server.HTTPS{Cert: "c", Key: "k", Clients: "ca", SharedAuthority: true, MinVersion: tls.VersionTLS13}
		}},
		{"--listen-client-urls https://h:79 --auto-tls --tls-min-version TLS1.3 --cipher-suites TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", func(c *server.Config) {
			c.HTTPAddr, c.HTTPAdvertise = "h:79", "h:79"
			c.HTTPS = server.HTTPS{Auto: true, MinVersion: tls.VersionTLS13, CipherSuites: "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"}
		}},
		{"--listen-client-urls https://h:79 --auto-tls --listen-peer-urls https://h:80 --peer-auto-tls", func(c *server.Config) {
			c.HTTPAddr, c.HTTPAdvertise, c.RaftAddr, c.RaftAdvertise = "h:79", "h:79", "h:80", "h:80"
			c.HTTPS, c.Certs = server.HTTPS{Auto: true}, server.Certs{Auto: true}
		}},
		{"KEYVAL_RAFT_VERIFY=ca --listen-peer-urls https://h:80 --peer-cert-file c --peer-key-file k --peer-trusted-ca-file ca --peer-client-cert-auth=true", func(c *server.Config) {
			c.RaftAddr, c.RaftAdvertise = "h:80", "h:80"
			c.Certs = server.Certs{CA: "ca", Cert: "c", Key: "k", Verify: certs.VerifyCA}
		}},
		{"--cert-file c --key-file k --peer-cert-file c --peer-key-file k --peer-trusted-ca-file ca", func(*server.Config) {}},

		// As kubeadm starts it.
		{"--advertise-client-urls=https://10.0.0.1:2379 --cert-file=c --client-cert-auth=true --data-dir=/var/lib/etcd --experimental-initial-corrupt-check=true " +
			"--experimental-watch-progress-notify-interval=5s --initial-advertise-peer-urls=https://10.0.0.1:2380 --initial-cluster=node=https://10.0.0.1:2380 --key-file=k " +
			"--listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379 --listen-metrics-urls=http://127.0.0.1:2381 --listen-peer-urls=https://10.0.0.1:2380 --name=node " +
			"--peer-cert-file=pc --peer-client-cert-auth=true --peer-key-file=pk --peer-trusted-ca-file=ca --snapshot-count=10000 --trusted-ca-file=ca", func(c *server.Config) {
			c.ID, c.Dir, c.WatchProgress = "node", "/var/lib/etcd", 5*time.Second
			c.HTTPAddr, c.AlsoHTTP, c.HTTPAdvertise = "127.0.0.1:2379", []string{"10.0.0.1:2379"}, "10.0.0.1:2379"
			c.RaftAddr, c.RaftAdvertise, c.MetricsAddr = "10.0.0.1:2380", "10.0.0.1:2380", "127.0.0.1:2381"
			c.HTTPS = server.HTTPS{Cert: "c", Key: "k", Clients: "ca", SharedAuthority: true}
			c.Certs = server.Certs{CA: "ca", Cert: "pc", Key: "pk"}
		}},

		// Limits.
		{"--quota-backend-bytes 100", func(c *server.Config) { c.RaiseQuota = true }},
		{"--quota-backend-bytes 0 --snapshot-count 0", func(*server.Config) {}},
		{"--auto-compaction-retention 2", func(c *server.Config) { c.KeepAge = 2 * time.Hour }},
		{"--auto-compaction-mode periodic --auto-compaction-retention 5m", func(c *server.Config) { c.KeepAge = 5 * time.Minute }},
		{"--auto-compaction-mode revision --auto-compaction-retention 100", func(c *server.Config) { c.KeepRevisions = 100 }},
		{"--auto-compaction-mode revision --auto-compaction-retention 1s", func(c *server.Config) { c.KeepRevisions = 1e9 }},
		{"--grpc-keepalive-min-time 1s --grpc-keepalive-interval 1m", func(c *server.Config) { c.Keepalive.MinTime, c.Keepalive.Interval = time.Second, time.Minute }},
		{"--grpc-keepalive-interval 1m --grpc-keepalive-timeout 0", func(*server.Config) {}},

		// Timing and logs.
		{"--election-timeout 3000 --heartbeat-interval 300", func(c *server.Config) { c.Raft.HeartbeatTimeout, c.Raft.ElectionTimeout = 3*time.Second, 3*time.Second }},
		{"--metrics extensive", func(c *server.Config) { c.EtcdMetrics, c.ExtensiveMetrics = true, true }},
		{"--snapshot-count 100", func(c *server.Config) { c.Raft.SnapshotThreshold = 100 }},
		{"--snapshot-count 100000", func(*server.Config) {}},
		{"--auth-token-ttl 60", func(c *server.Config) { c.EtcdTokenTTL = time.Minute }},
		{"ETCD_AUTH_TOKEN_TTL=0", func(c *server.Config) { c.EtcdTokenTTL = 5 * time.Minute }},
		{"--auth-token-ttl 18446744073709551615", func(c *server.Config) { c.EtcdTokenTTL = (1<<31 - 1) * time.Second }},
		{"--watch-progress-notify-interval 5s", func(c *server.Config) { c.WatchProgress = 5 * time.Second }},
		{"--experimental-watch-progress-notify-interval=5s --experimental-initial-corrupt-check=true", func(c *server.Config) { c.WatchProgress = 5 * time.Second }},
		{"ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=5s", func(c *server.Config) { c.WatchProgress = 5 * time.Second }},
		{"--log-level fatal --log-format console --logger=zap", func(c *server.Config) { c.LogLevel, c.LogFormat = slog.LevelError, "text" }},
	} {
		t.Run(tt.line, func(t *testing.T) {
			_, got, err := start(strings.Fields(tt.line)...)
			if err != nil {
				t.Fatal(err)
			}
			want := base()
			tt.want(&want)
			got.Settings, want.Settings, want.Listing = nil, nil, got.Listing
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got  %+v\nwant %+v", got, want)
			}
		})
	}
}

func TestRejectsUnsupportedFlags(t *testing.T) {
	for _, tt := range []struct{ line, want string }{
		{"--data-dri a", "there is no flag --data-dri (did you mean data-dir?)"},
		{"--name", "--name needs a value"},
		{"a.etcd", `"a.etcd" is not a flag`},
		{"gateway start", "there is no etcd gateway here"},
		{"--client-cert-auth=perhaps", "must be true or false"},
		{"ETCD_AUTO_TLS=perhaps", `ETCD_AUTO_TLS "perhaps": must be true or false`},
		{"--name a/b", `--name "a/b": an id may contain only`},

		{"--listen-client-urls localhost:2379", "use only http://HOST:PORT"},
		{"--listen-client-urls http://localhost", "expected host:port"},
		{"--listen-client-urls unix://localhost:2379", "keyval does not serve Unix sockets"},
		{"--listen-client-urls http://a:1,https://a:2 --cert-file c --key-file k --trusted-ca-file ca", "http://a:1 would admit other machines"},
		{"--listen-client-urls http://0.0.0.0:1,https://a:2 --cert-file c --key-file k --trusted-ca-file ca", "http://0.0.0.0:1 would admit other machines"},
		{"--listen-metrics-urls https://a:1", "use http://"},
		{"--name a --initial-cluster a=http://0.0.0.0:2380,b=http://h2:2380", "the other nodes cannot connect to"},

		{"--name x" + three, "this node is called x, and is not in it"},
		{"--initial-cluster h1:2380", "use NAME=URL for each node"},
		{"--initial-cluster-state old", "use new or existing"},
		{"--initial-cluster-state existing", "no other node is named"},

		{"--listen-client-urls https://h:79", "give --cert-file and --key-file, or --auto-tls"},
		{"--listen-client-urls https://h:79 --cert-file c --key-file k --client-cert-auth", "with --trusted-ca-file"},
		{"--listen-client-urls https://h:79 --cert-file c --key-file k --cipher-suites ROT13", `there is no cipher suite "ROT13"`},
		{"--listen-client-urls https://h:79 --cert-file c --key-file k --tls-min-version TLS1.1", "use TLS1.2 or TLS1.3"},
		{"--listen-peer-urls https://h:80", "or --peer-auto-tls"},
		{"--listen-peer-urls https://h:80 --peer-cert-file c --peer-key-file k", "with --peer-trusted-ca-file"},

		{"--election-timeout 1s", `--election-timeout "1s": use a whole number from 0 to 50000`},
		{"--snapshot-count many", `--snapshot-count "many": must be a whole number`},
		{"--quota-backend-bytes 8GB", "use a number of bytes"},
		{"--max-request-bytes 10MB", "use a whole number"},
		{"--grpc-keepalive-interval often", "expected a number and a unit"},
		{"--auto-compaction-mode never", "use periodic or revision"},
		{"--watch-progress-notify-interval often", "expected a number and a unit"},
		{"--log-level loud", `--log-level "loud": must be one of`},
		{"--log-outputs a,,b", "use stderr, stdout or file names"},

		{"--discovery-srv example.com", "keyval does not have this: name the members with --initial-cluster"},
		{"--discovery-token x --discovery-endpoints y", "name the members"},
		{"--listen-client-urls https://h:79 --auto-tls --trusted-ca-file ca", "give --cert-file and --key-file instead"},
		{"--listen-peer-urls https://h:80 --peer-auto-tls --peer-trusted-ca-file ca", "give --peer-cert-file and --peer-key-file instead"},
		{"--wal-dir /fast", "keyval keeps its log in --data-dir"},
		{"--client-crl-file x", "keyval reads no revocation lists"},
		{"--peer-cert-allowed-cn x", "keyval accepts any certificate"},
		{"ETCD_WAL_DIR=d", `ETCD_WAL_DIR: keyval does not have this`},
		{"ETCD_HOST_WHITELIST=h:1", `ETCD_HOST_WHITELIST`},
		{"--auth-token jwt,pub-key=a,sign-method=RS256", "keyval accepts only its own tokens"},
		{"--config-file nowhere.yaml", "no such file"},
	} {
		t.Run(tt.line, func(t *testing.T) {
			_, _, err := start(strings.Fields(tt.line)...)
			if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("got %v, want one line that says %s", err, tt.want)
			}
		})
	}
}

// A restarted member needs no peers, and none are required. It must still bootstrap with the others if
// it died before the cluster existed.
func TestRestartedMemberNeedsNoPeers(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "keyval.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, cfg, err := start("--data-dir", dir, "--initial-cluster-state", "existing"); err != nil || cfg.BootstrapExpect != 0 {
		t.Errorf("got %+v, %v", cfg, err)
	}
	line := "--name a --listen-client-urls http://h1:79 --data-dir " + dir + three
	if _, cfg, err := start(strings.Fields(line)...); err != nil || cfg.BootstrapExpect != 3 || len(cfg.Peers) != 2 {
		t.Errorf("got %+v, %v", cfg, err)
	}
}

func TestHarmlessValues(t *testing.T) {
	line := "--data-dir=d --wal-dir=d/member/wal/ --log-level=WARNING --quota-backend-bytes=8_000_000 --max-txn-ops=0x100 --grpc-keepalive-interval=-1s --host-whitelist=* --proxy off --force-new-cluster=false --enable-v2=false --tls-max-version= --discovery= --auth-token=jwt,pub-key=a,priv-key=b"
	if _, _, err := start(strings.Fields(line)...); err != nil {
		t.Error(err)
	}
}

func TestAllowedHosts(t *testing.T) {
	for line, want := range map[string]string{
		"--host-whitelist=":    "",
		"--host-whitelist=*":   "*",
		"--host-whitelist=a,b": "a,b",
		"--host-whitelist=a --advertise-client-urls=http://h1:1,http://h2:1": "a,h2",
	} {
		_, cfg, err := start(strings.Fields(line)...)
		if got := strings.Join(cfg.AllowedHosts, ","); err != nil || got != want {
			t.Errorf("%s: got %q, %v, want %q", line, got, err, want)
		}
	}
}

func TestLimits(t *testing.T) {
	for _, tt := range []struct{ line, want string }{
		{"", "max_value_bytes:1572864"},
		{"--quota-backend-bytes=100 --max-request-bytes=5 --max-txn-ops=7", "quota_bytes:100 max_value_bytes:5 max_operations:7"},
		{"--quota-backend-bytes=-1", "quota_bytes:0 max_value_bytes:1572864"},
		{"--max-request-bytes=104857600 --max-txn-ops=2000000", "max_value_bytes:33554432 max_operations:1048576"},
		{"--max-request-bytes=0 --max-txn-ops=100000", "max_value_bytes:1572864 max_operations:100000"},
		{"--auto-compaction-mode=revision --auto-compaction-retention=1000", "max_value_bytes:1572864"},
		{"--auto-compaction-mode=periodic --auto-compaction-retention=1h30m", "max_value_bytes:1572864"},
	} {
		_, cfg, err := start(strings.Fields(tt.line)...)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(strings.Fields(cfg.Settings.String()), " "); got != tt.want { // the formatter randomizes whitespace
			t.Errorf("%s: got %s, want %s", tt.line, got, tt.want)
		}
	}
}

func TestLog(t *testing.T) {
	for line, want := range map[string]string{
		"--name a": "",
		"ETCD_PRE_VOTE=true ETCD_PORT=tcp://x --max-wals 3 --snapshot-count 100000 --enable-pprof --cert-file c --auto-compaction-retention=x": "[--auto-compaction-retention --cert-file --enable-pprof --max-wals ETCD_PRE_VOTE --snapshot-count]",
		"ETCD_ROOT_PASSWORD=secret":                                                          "[ETCD_ROOT_PASSWORD]",
		"--listen-peer-urls http://localhost:1,http://localhost:2":                           "listens=localhost:1 not=[localhost:2]",
		"--listen-client-urls http://127.0.0.1:79 --advertise-client-urls http://1.2.3.4:79": "",
	} {
		n, _, err := start(strings.Fields(line)...)
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		n.Log(slog.New(slog.NewTextHandler(&out, nil)))
		got := strings.ReplaceAll(out.String(), `"`, "")
		if want == "" && got != "" || !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}

func TestVersionAndHelp(t *testing.T) {
	if n, _, err := start("--version"); err != nil || !n.Version {
		t.Errorf("got %+v, %v", n, err)
	}
	for _, line := range []string{"-h", "--help", "--name a --help"} {
		if _, _, err := start(strings.Fields(line)...); !errors.Is(err, ErrHelp) {
			t.Errorf("%s: got %v", line, err)
		}
	}
}
