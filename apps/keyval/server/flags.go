package server

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/guard"
)

// Flags are the flags of a node, and the [Config] that they make.
type Flags struct {
	groups []group
	cfg    Config

	inMemory        bool
	inMem, logStore *cmdline.Setting
}

// A group is what stands under one heading in the help.
type group struct {
	name     string
	settings []*cmdline.Setting
}

// NewFlags returns the flags of a node that may have these plugs.
func NewFlags(p plugs.Table) *Flags {
	f := &Flags{}
	f.groups = []group{
		{"Node", f.nodeSettings(p)},
		{"Cluster", f.clusterSettings(p)},
		{"Secured cluster", f.securedSettings()},
		{"Raft over TLS", f.certSettings()},
		{"HTTPS", f.httpsSettings()},
		{"Raft log and snapshots", f.logSettings()},
		{"Timing", f.timingSettings()},
		{"Logs and metrics", f.loggingSettings()},
		{"Traces", f.traceSettings()},
	}
	return f
}

func (f *Flags) nodeSettings(p plugs.Table) []*cmdline.Setting {
	stores := slices.Sorted(maps.Keys(p.LogStores))
	f.logStore = &cmdline.Setting{
		Name: "log-store", Arg: "NAME[:ARG]",
		Usage: "what keeps the Raft log: " + strings.Join(stores, ", ") + "; a directory keeps the one it was made with",
		Shown: defaultLogStore, Words: stores,
		Parse: p.ParseLogStore(&f.cfg.LogStore),
	}
	shadow := &cmdline.Setting{
		Name: "shadow-log-store", Arg: "NAME[:ARG]",
		Usage: "another log store to try: it is given all that is written, and what it has is compared and never used",
		Parse: p.ParseLogStore(&f.cfg.Shadow),
	}
	f.inMem = &cmdline.Setting{
		Name:  "inmem",
		Usage: "keep everything in memory and write nothing; the same as -log-store=" + plugs.InMemory,
		Parse: cmdline.Bool(&f.inMemory),
	}
	return []*cmdline.Setting{
		{
			Name: "id", Arg: "NAME",
			Usage: "the node's name, unique in its cluster",
			Shown: "the one in DIR, or the Raft address",
			Parse: cmdline.Text(&f.cfg.ID, cmdline.CheckID),
		},
		{
			Name: "haddr", Arg: "HOST:PORT",
			Usage: "where to serve HTTP", Default: "localhost:11000",
			Parse: cmdline.Text(&f.cfg.HTTPAddr, address.Check),
		},
		{
			Name: "raddr", Arg: "ADDR",
			Usage: "where to listen for the other nodes", Default: "localhost:12000",
			Parse: cmdline.Text(&f.cfg.RaftAddr, address.CheckRaft),
		},
		{
			Name: "allowed-hosts", Arg: "HOST,...",
			Usage: "more names by which browsers may reach the node in plain HTTP, such as a proxy's; *.example.com and * are wildcards; " +
				"other clients may use any name",
			Parse: hostList(&f.cfg.AllowedHosts),
		},
		f.logStore,
		f.inMem,
		shadow,
	}
}

func (f *Flags) clusterSettings(p plugs.Table) []*cmdline.Setting {
	transports := slices.Sorted(maps.Keys(p.Transports))
	return []*cmdline.Setting{
		{
			Name: "join", Arg: "ADDR,...",
			Usage: "join the cluster of these nodes, given by their HTTP addresses, such as :11000 or http://10.0.0.1:11000; " +
				"a node that is a member already needs it no more",
			Parse: f.joins,
		},
		{
			Name: "bootstrap-expect", Arg: "N",
			Usage: "form a new cluster with the nodes of -join, this one counted, once all N of them are there; " +
				"if they have one already, join it",
			Parse: cmdline.Count(&f.cfg.BootstrapExpect, 1, 99),
		},
		{
			Name:  "nonvoter",
			Usage: "join without a vote: the node receives all that is written and serves reads, and no write waits for it; a member stays what it is",
			Parse: cmdline.Bool(&f.cfg.Nonvoter),
		},
		{
			Name: "haddr-adv", Arg: "HOST:PORT",
			Usage: "the HTTP address that other nodes are told", Shown: "-haddr",
			Parse: cmdline.Text(&f.cfg.HTTPAdvertise, address.CheckReachable),
		},
		{
			Name: "raddr-adv", Arg: "ADDR",
			Usage: "the Raft address that other nodes are told", Shown: "-raddr",
			Parse: cmdline.Text(&f.cfg.RaftAdvertise, address.CheckRaft),
		},
		{
			Name: "transport", Arg: "NAME[:ARG]",
			Usage: "what carries Raft's messages: " + strings.Join(transports, ", "), Default: defaultTransport,
			Words: transports,
			Parse: p.ParseTransport(&f.cfg.Transport),
		},
		{
			Name: "forward", Arg: "HOW",
			Usage:   "what a follower does with a request for the leader: proxy passes it on, redirect answers 307, reject answers 421",
			Default: httpapi.Proxy.String(),
			Parse:   forward(&f.cfg.Forward),
		},
		{
			Name: "consistency", Arg: "LEVEL",
			Usage:   "what a read that does not say it promises: stale, leader, linearizable or strong",
			Default: node.ReadStale.String(), Words: cmdline.ConsistencyLevels(),
			Parse: cmdline.Consistency(&f.cfg.Consistency),
		},
	}
}

func (f *Flags) certSettings() []*cmdline.Setting {
	c := &f.cfg.Certs
	return []*cmdline.Setting{
		{
			Name: "raft-ca", Arg: "FILE",
			Usage: "the authority that nodes have their certificates from; with it and the next two, Raft's connections are encrypted " +
				"and only nodes with such a certificate are let in; keyval cert makes the files",
			Parse: cmdline.Text(&c.CA, cmdline.CheckFile),
		},
		{
			Name: "raft-cert", Arg: "FILE",
			Usage: "this node's certificate",
			Parse: cmdline.Text(&c.Cert, cmdline.CheckFile),
		},
		{
			Name: "raft-key", Arg: "FILE",
			Usage: "its private key",
			Parse: cmdline.Text(&c.Key, cmdline.CheckFile),
		},
		{
			Name: "raft-verify", Arg: "HOW",
			Usage: "what a node checks of one that it dials: name, that its certificate names the host of its Raft address; " +
				"ca, only that it is from the authority",
			Shown: string(certs.VerifyName),
			Parse: cmdline.OneOf(&c.Verify, certs.VerifyName, certs.VerifyCA),
		},
		{
			Name:  "plain",
			Usage: "have a node go on in plain text that had certificates for Raft or HTTPS when it last ran, which is refused otherwise",
			Parse: cmdline.Bool(&f.cfg.Plain),
		},
	}
}

func (f *Flags) httpsSettings() []*cmdline.Setting {
	h := &f.cfg.HTTPS
	return []*cmdline.Setting{
		{
			Name: "http-cert", Arg: "FILE",
			Usage: "this node's certificate for HTTPS, which may be that of -raft-cert; with it and its key, the HTTP port serves HTTPS alone, " +
				"and so do those of the other nodes",
			Parse: cmdline.Text(&h.Cert, cmdline.CheckFile),
		},
		{
			Name: "http-key", Arg: "FILE",
			Usage: "its private key",
			Parse: cmdline.Text(&h.Key, cmdline.CheckFile),
		},
		{
			Name: "http-ca", Arg: "FILE",
			Usage: "let in only clients with a certificate from this authority, which must be another than that of -raft-ca",
			Parse: cmdline.Text(&h.Clients, cmdline.CheckFile),
		},
	}
}

func (f *Flags) logSettings() []*cmdline.Setting {
	const most = 1 << 40 // entries; far beyond use, and safe to add to
	r := &f.cfg.Raft
	return []*cmdline.Setting{
		{
			Name: "log-guard", Arg: "HOW",
			Usage: "how much the guard of a log store on disk does: on; strict, which is sure of the last entry too and makes an append take about twice as long; " +
				"or off; a directory keeps what it had last",
			Shown: string(guard.On),
			Parse: cmdline.OneOf(&f.cfg.LogGuard, guard.On, guard.Strict, guard.Off),
		},
		{
			Name: "snapshot-interval", Arg: "TIME",
			Usage: "how often to see whether a snapshot is due", Default: "120s",
			Parse: cmdline.Duration(&r.SnapshotInterval, 5*time.Millisecond, 365*24*time.Hour),
		},
		{
			Name: "snapshot-threshold", Arg: "N",
			Usage: "log entries since the last snapshot that make one due", Default: strconv.Itoa(defaultThreshold),
			Parse: cmdline.Count(&r.SnapshotThreshold, 1, most),
		},
		{
			Name: "snapshot-bytes", Arg: "SIZE",
			Usage: "the size of log since the last snapshot that makes one due at once, and of which at most a quarter more is kept behind it, such as 256MiB; " +
				"0 to go by the number of entries alone, as where one of the numbers is above its default",
			Shown: "64MiB and a quarter of the state",
			Parse: snapshotBytes(&r.SnapshotBytes),
		},
		{
			Name: "trailing-logs", Arg: "N",
			Usage: "log entries kept behind a snapshot, for followers that lag", Default: strconv.Itoa(defaultTrailing),
			Parse: cmdline.Count(&r.TrailingLogs, 1, most),
		},
		{
			Name: "log-cache", Arg: "N",
			Usage: "newest log entries held in memory; 0 for none", Default: "512",
			Parse: cmdline.Count(&r.LogCache, 0, 1<<20),
		},
		{
			Name: "entry-commands", Arg: "N",
			Usage: "writes that may share an entry of the log, and so a sync; 1 for an entry each", Default: "512",
			Parse: cmdline.Count(&r.EntryCommands, 1, 1<<16),
		},
		{
			Name: "stall-timeout", Arg: "TIME",
			Usage:   "how long a write to the log or a read may hang before the node ends, so that another leads; 0 for ever",
			Default: "5s",
			Parse:   cmdline.DurationOrNone(&f.cfg.StallTimeout, 100*time.Millisecond, time.Hour),
		},
	}
}

func (f *Flags) timingSettings() []*cmdline.Setting {
	r := &f.cfg.Raft
	return []*cmdline.Setting{
		{
			Name: "heartbeat-timeout", Arg: "TIME",
			Usage: "silence of the leader after which a follower stands for election", Default: "1s",
			Parse: cmdline.Duration(&r.HeartbeatTimeout, minHeartbeat, maxTimeout),
		},
		{
			Name: "election-timeout", Arg: "TIME",
			Usage: "how long a candidate waits for votes; at least -heartbeat-timeout", Shown: "1s, or -heartbeat-timeout if longer",
			Parse: cmdline.Duration(&r.ElectionTimeout, minHeartbeat, maxTimeout),
		},
	}
}

func (f *Flags) loggingSettings() []*cmdline.Setting {
	return []*cmdline.Setting{
		{
			Name: "metrics-addr", Arg: "HOST:PORT",
			Usage: "where to serve GET /metrics, in plain HTTP and to anybody, and on a loopback address /debug/pprof",
			Parse: cmdline.Text(&f.cfg.MetricsAddr, address.Check),
		},
		{
			Name:  "pprof",
			Usage: "serve /debug/pprof on any -metrics-addr, to whoever reaches it",
			Parse: cmdline.Bool(&f.cfg.Profiles),
		},
		{
			Name: "log-level", Arg: "LEVEL",
			Usage: "the least that is logged: debug, info, warn or error", Default: "info",
			Parse: level(&f.cfg.LogLevel),
		},
		{
			Name: "log-format", Arg: "FORMAT",
			Usage: "text or json, on standard error", Default: "text",
			Parse: cmdline.OneOf(&f.cfg.LogFormat, "text", "json"),
		},
		{
			Name: "audit-log", Arg: "FILE",
			Usage: "where to write, in lines of JSON, which logins failed, what was refused, and what changed users, roles, tokens, members or settings; " +
				auditToStderr + " is standard error",
			Shown: "the node's own log, once there are users",
			Parse: cmdline.Text(&f.cfg.AuditLog, cmdline.CheckFile),
		},
	}
}

const (
	defaultThreshold = 8192
	defaultTrailing  = 10240
)

// snapshotBytes parses a size, or 0 for any.
func snapshotBytes(to *int64) func(string) error {
	parse := cmdline.Size(to, 1<<20, 1<<50)
	return func(s string) error {
		if s == "0" {
			*to = -1
			return nil
		}
		if err := parse(s); err != nil {
			return fmt.Errorf("%w, or 0 for any", err)
		}
		return nil
	}
}

const (
	defaultElectionTimeout = time.Second

	// The leader's lease is half the heartbeat timeout, and hashicorp/raft takes
	// none below 5 ms.
	minHeartbeat = 10 * time.Millisecond
	maxTimeout   = 10 * time.Minute
)

func forward(to *httpapi.Forward) func(string) error {
	return func(s string) (err error) {
		var name string
		if err := cmdline.OneOf(&name, httpapi.Proxy.String(), httpapi.Redirect.String(), httpapi.Reject.String())(s); err != nil {
			return err
		}
		*to, err = httpapi.ParseForward(name)
		return err
	}
}

func level(to *slog.Level) func(string) error {
	return func(s string) error {
		var name string
		if err := cmdline.OneOf(&name, "debug", "info", "warn", "error")(s); err != nil {
			return err
		}
		return to.UnmarshalText([]byte(name))
	}
}

// Settings are all flags, in the order of the help.
func (f *Flags) Settings() []*cmdline.Setting {
	var all []*cmdline.Setting
	for _, g := range f.groups {
		all = append(all, g.settings...)
	}
	return all
}

// Preset gives a flag a text, unless it stands on the command line. It is for who starts a node in
// other words than keyval's, and knows the flag as label.
func (f *Flags) Preset(name, label, text string) { f.setting(name).Preset(label, text) }

// Fallback gives a flag another default.
func (f *Flags) Fallback(name, text string) { f.setting(name).Default = text }

func (f *Flags) setting(name string) *cmdline.Setting {
	all := f.Settings()
	return all[slices.IndexFunc(all, func(s *cmdline.Setting) bool { return s.Name == name })]
}

// Config returns what the flags, the environment and the defaults make
// together.
func (f *Flags) Config(getenv func(string) string) (Config, error) {
	for _, s := range f.Settings() {
		if err := s.Resolve(getenv); err != nil {
			return Config{}, err
		}
	}
	if err := f.chooseMemory(); err != nil {
		return Config{}, err
	}
	if err := f.readJoinToken(getenv); err != nil {
		return Config{}, err
	}
	if err := f.readWatchProgress(getenv); err != nil {
		return Config{}, err
	}
	if r := &f.cfg.Raft; r.ElectionTimeout == 0 {
		r.ElectionTimeout = max(defaultElectionTimeout, r.HeartbeatTimeout)
	}
	// Who asked for more entries than usual has them, however large they are.
	if r := &f.cfg.Raft; r.SnapshotBytes == 0 && (r.SnapshotThreshold > defaultThreshold || r.TrailingLogs > defaultTrailing) {
		r.SnapshotBytes = -1
	}
	return f.cfg, f.cfg.check()
}

// chooseMemory makes -inmem and -log-store one. Of a flag and an environment
// variable the flag wins; of two alike that differ, neither.
func (f *Flags) chooseMemory() error {
	if !f.inMemory || f.logStore.Overrides(f.inMem) {
		return nil
	}
	if !f.inMem.Overrides(f.logStore) && !f.cfg.InMemory() {
		return cmdline.Usagef("%s and %s=%s contradict each other: give one of them",
			f.inMem.Label(), f.logStore.Label(), f.logStore)
	}
	if !f.cfg.InMemory() {
		f.cfg.LogStore = plugs.Choice{Name: plugs.InMemory}
	}
	return nil
}

// joins parses a comma-separated list of nodes to join through. They are asked as this node
// is, whatever the address begins with.
func (f *Flags) joins(s string) error {
	var urls []string
	for e := range strings.SplitSeq(s, ",") {
		addr, secure := strings.CutPrefix(e, "https://")
		if secure {
			f.cfg.joinsHTTPS, e = true, "http://"+addr
		}
		u, err := address.URL(e)
		if err != nil {
			return err
		}
		urls = append(urls, u)
	}
	f.cfg.Join = urls
	return nil
}

// JoinTokenVariable has what -join-token-file has in a file. It is no flag: others can read those.
const JoinTokenVariable = "KEYVAL_JOIN_TOKEN"

// maxTokenFile bounds a file with a token, in bytes.
const maxTokenFile = 64 << 10

func (f *Flags) securedSettings() []*cmdline.Setting {
	return []*cmdline.Setting{
		{
			Name: "secure",
			Usage: "found a cluster that makes its own certificates, encrypts everything and demands a login, or make one of the node in DIR; " +
				"a directory remembers it",
			Parse: cmdline.Bool(&f.cfg.Secure),
		},
		{
			Name: "join-token-file", Arg: "FILE",
			Usage: "what a node joins such a cluster with: keyval token join writes it, or keyval token new, beforehand, for nodes that start together; " +
				JoinTokenVariable + " may have it instead",
			Parse: f.tokenFile,
		},
		{
			Name: "cert-hosts", Arg: "HOST,...",
			Usage: "more names that clients reach the node by, such as a load balancer's, for the certificate that it has in such a cluster",
			Parse: hostList(&f.cfg.CertHosts),
		},
	}
}

func hostList(to *[]string) func(string) error {
	return func(s string) error {
		var hosts []string
		for host := range strings.SplitSeq(s, ",") {
			if err := address.CheckHost(host); err != nil {
				return err
			}
			hosts = append(hosts, host)
		}
		*to = hosts
		return nil
	}
}

func (f *Flags) tokenFile(name string) error {
	text, err := cmdline.ReadFile(name, maxTokenFile)
	if err != nil {
		return err
	}
	f.cfg.JoinToken, err = joinToken(string(text))
	return err
}

func joinToken(text string) (pinned.Token, error) {
	t, err := pinned.Parse(text)
	if err == nil && t.Authority == "" {
		err = errors.New("it has no fingerprint of a cluster's authority: give all that keyval token join wrote")
	}
	if err != nil {
		return pinned.Token{}, fmt.Errorf("no token for a node that joins: %w", err)
	}
	return t, nil
}

// readJoinToken takes the token from the environment, unless there is a file. No error repeats it.
func (f *Flags) readJoinToken(getenv func(string) string) error {
	text := getenv(JoinTokenVariable)
	if text == "" || f.cfg.JoinToken.Secret != "" {
		return nil
	}
	t, err := joinToken(text)
	if err != nil {
		return cmdline.Usagef("%s: %w", JoinTokenVariable, err)
	}
	f.cfg.JoinToken = t
	return nil
}

// WatchProgressVariable is etcd's, which programs set that start one. It has no flag of keyval's.
const WatchProgressVariable = "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL"

// readWatchProgress takes the interval from the environment.
func (f *Flags) readWatchProgress(getenv func(string) string) error {
	text := getenv(WatchProgressVariable)
	if text == "" {
		return nil
	}
	if err := cmdline.DurationOrNone(&f.cfg.WatchProgress, time.Millisecond, 365*24*time.Hour)(text); err != nil {
		return cmdline.Usagef("%s %q: %w", WatchProgressVariable, text, err)
	}
	return nil
}

const helpHead = `keyval serve runs a node.

Usage:
  keyval serve [flags] DIR
  keyval [flags] DIR         the same

The node keeps its data in DIR. A flag that is not given takes the value of the environment
variable in brackets, and DIR that of KEYVAL_DIR, where it is not empty. A TIME is in seconds,
unless it has a unit as 500ms has.
`

const helpTail = `
Other:
  -h, -help                print this text; keyval -h lists the commands
`

// Help has the flags by groups. It is what keyval serve -h prints.
func (f *Flags) Help() string {
	var b strings.Builder
	b.WriteString(helpHead)
	for _, g := range f.groups {
		fmt.Fprintf(&b, "\n%s:\n", g.name)
		for _, s := range g.settings {
			b.WriteString(s.Help())
		}
	}
	return b.String() + helpTail
}
