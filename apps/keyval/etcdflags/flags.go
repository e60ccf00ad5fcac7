package etcdflags

import (
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
)

// A flag is one that has a meaning here.
type flag struct {
	name  string
	arg   string // stands for the value in the help; empty for a switch
	usage string
}

type group struct {
	name  string
	flags []flag
}

// groups are the flags that have a meaning, as the help has them.
var groups = []group{
	{"Member", []flag{
		{"name", "NAME", "the node's name, as in --initial-cluster (default: default)"},
		{"data-dir", "DIR", "where it keeps its data (default: NAME.etcd)"},
		{"listen-client-urls", "URL,...", "where to serve clients, and the other nodes (default: http://localhost:2379)"},
		{"listen-client-http-urls", "URL,...", "where to serve them as well"},
		{"advertise-client-urls", "URL,...", "where others reach that: the first that is not this machine's alone is told"},
		{"host-whitelist", "HOST,...", "more names by which browsers may reach it in plain HTTP, or * for any"},
		{"listen-peer-urls", "URL,...", "where to listen for Raft (default: http://localhost:2380)"},
		{"initial-advertise-peer-urls", "URL,...", "where the other nodes reach that"},
	}},
	{"Cluster", []flag{
		{"initial-cluster", "NAME=URL,...", "all nodes with their peer URLs (default: this one alone)"},
		{"initial-cluster-state", "STATE", "new, where these nodes form a cluster together, or existing, where this one joins it (default: new)"},
		{"initial-cluster-token", "TOKEN", "nodes with another form no cluster with these (default: etcd-cluster)"},
	}},
	{"Certificates", []flag{
		{"cert-file", "FILE", "the certificate for https:// at the client URLs"},
		{"key-file", "FILE", "its private key"},
		{"trusted-ca-file", "FILE", "let in only clients with a certificate from this authority"},
		{"client-cert-auth", "", "the same, and needs it"},
		{"auto-tls", "", "have the node make a certificate that nobody can check"},
		{"peer-cert-file", "FILE", "the certificate for https:// at the peer URLs"},
		{"peer-key-file", "FILE", "its private key"},
		{"peer-trusted-ca-file", "FILE", "the authority that all nodes have theirs from"},
		{"peer-client-cert-auth", "", "nodes always check each other's certificates"},
		{"peer-auto-tls", "", "encrypt with certificates that nobody can check"},
		{"tls-min-version", "VERSION", "TLS1.2 or TLS1.3, for clients; nodes have TLS1.3"},
		{"cipher-suites", "NAME,...", "those that clients may have with TLS1.2"},
	}},
	{"Limits, of a cluster that this node founds", []flag{
		{"quota-backend-bytes", "N", "the size of all keys and values from which the cluster only shrinks (default: 4 GiB)"},
		{"max-request-bytes", "N", "the size of a value (default: 1572864)"},
		{"max-txn-ops", "N", "operations in a transaction (default: 128)"},
		{"auto-compaction-mode", "MODE", "periodic or revision (default: periodic)"},
		{"auto-compaction-retention", "N", "in the mode revision, how many revisions to keep"},
	}},
	{"Timing", []flag{
		{"election-timeout", "MS", "silence of the leader after which another stands for election (default: 1000)"},
		{"snapshot-count", "N", "log entries that make a snapshot due, if less than usual"},
		{"watch-progress-notify-interval", "TIME", "how often quiet watches are told the revision (default: 10m)"},
	}},
	{"Logs and metrics", []flag{
		{"log-level", "LEVEL", "debug, info, warn or error (default: info)"},
		{"log-format", "FORMAT", "json or console (default: json)"},
		{"log-outputs", "WHERE,...", "stderr, stdout or files (default: stderr)"},
		{"listen-metrics-urls", "URL,...", "where to serve /metrics, /health, /livez and /readyz"},
		{"enable-pprof", "", "serve /debug/pprof there, too"},
	}},
	{"Other", []flag{
		{"config-file", "FILE", "a file in YAML with flags, in place of all others"},
		{"version", "", "print the version of etcd whose API this is"},
	}},
}

const helpHead = `keyval etcd runs a node with the flags of etcd, as a program of the name etcd does.

Usage:
  keyval etcd [flags]

A flag that is not given takes the value of the environment variable ETCD_ with its name, such as
ETCD_DATA_DIR. Other flags of etcd are accepted where nobody would miss them, and named in the log.
What etcd has no flags for, such as the log store, is set with those of keyval serve, before the word
etcd or in the environment: keyval -log-store wal etcd --name node1.
`

// Help is what keyval etcd -h prints.
func Help() string {
	const column = 34
	text := helpHead
	for _, g := range groups {
		text += "\n" + g.name + ":\n"
		for _, f := range g.flags {
			left := "  --" + f.name
			if f.arg != "" {
				left += " " + f.arg
			}
			text += cmdline.HelpLine(left, f.usage, column)
		}
	}
	return text + cmdline.HelpLine("  -h, --help", "print this text", column)
}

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
