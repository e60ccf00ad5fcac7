package etcdflags

// These have no meaning here, and nobody misses them: keyval always does what they ask
// for, or has nothing that they could set.
var (
	unusedSwitches = []string{
		"initial-election-tick-advance", "memory-mlock", "socket-reuse-port", "socket-reuse-address",
		"enable-grpc-gateway", "strict-reconfig-check", "pre-vote", "peer-skip-client-san-verification",
		"unsafe-no-fsync", // writes are synced all the same
		"discovery-insecure-transport", "discovery-insecure-skip-tls-verify",

		// Of earlier releases.
		"debug", "initial-corrupt-check", "compact-hash-check-enabled", "enable-lease-checkpoint",
		"enable-lease-checkpoint-persist", "txn-mode-write-with-shared-buffer", "stop-grpc-service-on-defrag",
		"set-member-localaddr",
	}
	unusedValues = []string{
		"heartbeat-interval", "max-snapshots", "max-wals", "snapshot-catchup-entries",
		"backend-bbolt-freelist-type", "backend-batch-interval", "backend-batch-limit",
		"bootstrap-defrag-threshold-megabytes",
		"max-concurrent-streams", "grpc-keepalive-min-time", "grpc-keepalive-interval", "grpc-keepalive-timeout",
		"raft-read-timeout", "raft-write-timeout", "max-learners", "feature-gates", "v2-deprecation",
		"discovery-srv-name", "discovery-dial-timeout", "discovery-request-timeout", "discovery-keepalive-time",
		"discovery-keepalive-timeout", "discovery-cert", "discovery-key", "discovery-cacert", "discovery-user",
		"discovery-password", "discovery-fallback", "discovery-proxy",
		"client-cert-file", "client-key-file", "peer-client-cert-file", "peer-client-key-file",
		"self-signed-cert-validity", "cors", "auth-token", "bcrypt-cost", "auth-token-ttl",
		"metrics", "logger", "log-rotation-config-json", "warning-unary-request-duration", "warning-apply-duration",
		"distributed-tracing-address", "distributed-tracing-service-name", "distributed-tracing-instance-id",
		"distributed-tracing-sampling-rate",
		"corrupt-check-time", "compact-hash-check-time", "compaction-batch-limit", "compaction-sleep-interval",
		"downgrade-check-time",

		// Of earlier releases.
		"log-package-levels", "proxy-failure-wait", "proxy-refresh-interval", "proxy-dial-timeout",
		"proxy-write-timeout", "proxy-read-timeout",
	}
)

// A refusal is of a flag whose absence would surprise, unless it has a value with which it asks for
// nothing.
type refusal struct {
	isSwitch bool
	harmless string
	instead  string
}

const (
	nameMembers = "name the members with --initial-cluster, or one name that leads to all of them as in keyval -join NAME:2379 -bootstrap-expect 3 etcd"
	noList      = "keyval lets in whoever has a certificate from the authority: have one that issues them for this cluster alone"
	noCRL       = "keyval reads no revocation lists: have certificates that end soon, or replace the authority"
)

var refused = map[string]refusal{
	"wal-dir":                      {instead: "keyval has its log in --data-dir: put that on the disk that the log is to be on"},
	"discovery":                    {instead: nameMembers},
	"discovery-token":              {instead: nameMembers},
	"discovery-endpoints":          {instead: nameMembers},
	"discovery-srv":                {instead: nameMembers},
	"client-crl-file":              {instead: noCRL},
	"peer-crl-file":                {instead: noCRL},
	"client-cert-allowed-hostname": {instead: noList},
	"peer-cert-allowed-hostname":   {instead: noList},
	"peer-cert-allowed-cn":         {instead: noList},
	"tls-max-version":              {harmless: "TLS1.3", instead: "the nodes need TLS 1.3 among themselves"},
	"force-new-cluster":            {isSwitch: true, instead: "go on with one node of a cluster with keyval recover"},
	"enable-distributed-tracing":   {isSwitch: true, instead: "name a collector that takes OTLP over HTTP, as in keyval -trace-endpoint http://localhost:4318 etcd"},
	"enable-log-rotation":          {isSwitch: true, instead: "have the system rotate the file, as logrotate does with copytruncate"},
	"enable-v2":                    {isSwitch: true, instead: "keyval has no API of the version 2: see docs/api.md for HTTP"},
	"enable-v2v3":                  {instead: "keyval has no API of the version 2: see docs/api.md for HTTP"},
	"proxy":                        {harmless: "off", instead: "each node passes on what is not for itself, and needs no proxy"},
}
