package etcdflags

import (
	"log/slog"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/apps/keyval/server"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

// ready is what etcd logs when it serves. Scripts wait for it.
const ready = "ready to serve client requests"

// A Node is what an etcd was to be started with.
type Node struct {
	// Version says that somebody only asks for the version.
	Version bool
	// Outputs are where to log: stderr, stdout or files.
	Outputs []string

	given *given
	dir   string
	self  string
	addresses
	company
	certificates
}

// Read reads flags and the environment, which has NAME=VALUE. It returns [ErrHelp] for who asks for
// that.
func Read(args, environ []string) (*Node, error) {
	g, err := read(args, environ)
	if err != nil {
		return nil, err
	}
	if g.on("version") {
		return &Node{Version: true}, nil
	}
	if err := g.refuse(); err != nil {
		return nil, err
	}
	n := &Node{given: g, self: g.get("name", "default")}
	n.dir = g.get("data-dir", n.self+".etcd")
	all, err := g.members()
	if err != nil {
		return nil, err
	}
	if n.company, err = g.company(n.self, all, datadir.Marked(n.dir)); err != nil {
		return nil, err
	}
	remote := slices.ContainsFunc(n.peers, func(addr string) bool { return !address.IsLoopback(addr) })
	if n.addresses, err = g.addresses(all[n.self], len(n.peers) == 0, remote); err != nil {
		return nil, err
	}
	if n.certificates, err = g.certificates(n.addresses); err != nil {
		return nil, err
	}
	n.Outputs, err = g.outputs()
	return n, err
}

// refuse refuses flags whose absence would surprise.
func (g *given) refuse() error {
	for _, name := range slices.Sorted(maps.Keys(g.text)) {
		r, ok := refused[name]
		if ok && g.text[name] != r.harmless && !(r.isSwitch && !g.on(name)) {
			return cmdline.Usagef("%s: keyval does not have this: %s", g.label[name], r.instead) // some are secrets
		}
	}
	// Without a key to sign with, an etcd takes tokens that others have signed.
	if kind := g.text["auth-token"]; strings.HasPrefix(kind, "jwt") && !strings.Contains(kind, "priv-key=") {
		return cmdline.Usagef("%s: keyval takes no tokens but its own: have clients log in with a password", g.label["auth-token"])
	}
	return nil
}

// Config makes the settings of a node. Keyval's own flags win over those of etcd, and count for what
// etcd has none for.
func (n *Node) Config(flags *server.Flags, getenv func(string) string) (server.Config, error) {
	const longest = 50_000 // milliseconds, as with etcd
	if _, err := n.given.number("election-timeout", longest); err != nil {
		return server.Config{}, err
	}
	for _, s := range n.settings() {
		flags.Preset(s.flag, n.given.labelOf(s.from), s.text)
	}
	n.given.logging(flags)
	cfg, err := flags.Config(getenv)
	if err != nil {
		return cfg, Translate(err)
	}
	cfg.Dir, cfg.Ready = n.dir, ready
	for _, p := range n.clients[1:] {
		cfg.AlsoHTTP = append(cfg.AlsoHTTP, p.addr)
	}
	for _, p := range n.told {
		if p.host() != n.client.host() && !address.IsWildcard(p.addr) && !address.IsLoopback(p.addr) {
			cfg.AllowedHosts = append(cfg.AllowedHosts, p.host())
		}
	}
	if len(n.metrics) > 1 {
		for _, p := range n.metrics[1:] {
			cfg.AlsoMetrics = append(cfg.AlsoMetrics, p.addr)
		}
	}
	if len(cfg.Join) == 0 { // else they are found in another way
		if n.nobody != nil {
			return cfg, n.nobody
		}
		cfg.Peers, cfg.BootstrapExpect = n.peers, n.expect
	}
	cfg.ClusterToken = n.token
	n.encrypt(&cfg, n.given.text["cipher-suites"])
	if cfg.Settings, err = n.given.limits(); err != nil {
		return cfg, err
	}
	return cfg, n.given.progress(&cfg.WatchProgress)
}

// A preset is one of keyval's flags that one of etcd's sets.
type preset struct{ flag, from, text string }

func (n *Node) settings() []preset {
	all := []preset{
		{"id", "name", n.self},
		{"haddr", "listen-client-urls", n.clients[0].addr},
		{"haddr-adv", "advertise-client-urls", n.client.addr},
		{"raddr", "listen-peer-urls", n.peer.addr},
		{"raddr-adv", "initial-advertise-peer-urls", n.raft.addr},
	}
	if len(n.metrics) > 0 {
		all = append(all, preset{"metrics-addr", "listen-metrics-urls", n.metrics[0].addr})
		if n.given.on("enable-pprof") {
			all = append(all, preset{"pprof", "enable-pprof", "true"})
		}
	}
	if hosts := n.given.text["host-whitelist"]; hosts != "" {
		all = append(all, preset{"allowed-hosts", "host-whitelist", hosts})
	}
	for _, f := range certificateFlags {
		if text := n.given.text[f.from]; text != "" && !n.ignores(f.from) {
			all = append(all, preset{f.flag, f.from, text})
		}
	}
	if ms := n.given.text["election-timeout"]; ms != "" {
		all = append(all, preset{"heartbeat-timeout", "election-timeout", ms + "ms"}, preset{"election-timeout", "election-timeout", ms + "ms"})
	}
	return all
}

// Log tells what of the flags has no effect, or another than it says.
func (n *Node) Log(log *slog.Logger) {
	g := n.given
	var without []string
	for _, name := range slices.Sorted(maps.Keys(g.text)) {
		if slices.Contains(unusedSwitches, name) || slices.Contains(unusedValues, name) || n.ignores(name) {
			without = append(without, g.label[name])
		}
	}
	if len(without) > 0 {
		log.Info("some flags of etcd's have no effect here", "flags", without)
	}
	if len(g.strangers) > 0 {
		log.Info("variables or entries of the configuration file belong to no flag of etcd's and have no effect", "names", g.strangers)
	}
	if len(n.addresses.unused) > 0 {
		log.Warn("a node listens for the others at one peer URL", "listens", n.peer.addr, "not", n.addresses.unused)
	}
	if len(n.told) > 0 && !slices.Contains(n.told, n.client) {
		log.Warn("nobody else could connect to the advertised client URLs: clients and the other nodes are told another address",
			"advertised", g.text["advertise-client-urls"], "told", n.client.addr)
	}
}

// usualSnapshotCount is after how many entries keyval looks whether a snapshot is due. It also goes by
// their size, so more would only make the log longer.
const usualSnapshotCount = 8192

// defaultRequestBytes is the size of a request that etcd takes.
const defaultRequestBytes = 1536 << 10

// number is a whole number that is not negative, or 0 if there is none.
func (g *given) number(name string, most uint64) (uint64, error) {
	text := g.get(name, "0")
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n > most {
		return 0, g.wrong(name, "take a whole number from 0 to %d", most)
	}
	return n, nil
}

// limits are what the cluster is set to that this node founds: with etcd each member has its own.
func (g *given) limits() (*commandpb.Settings, error) {
	const mostValue, mostOperations = 32 << 20, 1 << 16
	value, err := g.number("max-request-bytes", mostValue)
	if err != nil {
		return nil, err
	}
	if value == 0 {
		value = defaultRequestBytes
	}
	s := &commandpb.Settings{MaxValueBytes: &value}
	switch operations, err := g.number("max-txn-ops", mostOperations); {
	case err != nil:
		return nil, err
	case operations > 0:
		s.MaxOperations = &operations
	}
	if quota := g.text["quota-backend-bytes"]; quota != "" && quota != "0" {
		n, err := strconv.ParseInt(quota, 10, 64)
		if err != nil {
			return nil, g.wrong("quota-backend-bytes", "take a number of bytes, or a negative one for no limit")
		}
		s.QuotaBytes = new(uint64(max(n, 0)))
	}
	return s, g.history(s)
}

// history is how many revisions are kept. There is always a limit, and none by time.
func (g *given) history(s *commandpb.Settings) error {
	switch mode := g.get("auto-compaction-mode", "periodic"); mode {
	case "periodic":
		return nil
	case "revision":
	default:
		return g.wrong("auto-compaction-mode", "take periodic or revision")
	}
	revisions, err := g.number("auto-compaction-retention", math.MaxInt64)
	if revisions > 0 {
		s.HistoryRevisions = &revisions
	}
	return err
}

// ignores says whether a flag that has a meaning has none with this value, or beside the others.
func (n *Node) ignores(name string) bool {
	g := n.given
	switch name {
	case "auto-compaction-retention":
		return g.get("auto-compaction-mode", "periodic") == "periodic" && g.text[name] != "0"
	case "snapshot-count":
		count, _ := strconv.ParseUint(g.text[name], 10, 64)
		return count > usualSnapshotCount
	case "enable-pprof":
		return g.on(name) && len(n.metrics) == 0
	}
	return n.certificates.ignore(name)
}

// logging sets how much is logged, in the words of keyval.
func (g *given) logging(flags *server.Flags) {
	level := g.text["log-level"]
	switch level {
	case "":
	case "panic", "dpanic", "fatal":
		level = "error"
		fallthrough
	default:
		flags.Preset("log-level", g.label["log-level"], level)
	}
	flags.Fallback("log-format", "json") // as etcd does
	switch format := g.text["log-format"]; format {
	case "":
	case "console":
		format = "text"
		fallthrough
	default:
		flags.Preset("log-format", g.label["log-format"], format)
	}
	if count := g.text["snapshot-count"]; count != "" {
		if n, err := strconv.ParseUint(count, 10, 64); err != nil || n <= usualSnapshotCount {
			flags.Preset("snapshot-threshold", g.label["snapshot-count"], count)
		}
	}
}

func (g *given) outputs() (all []string, err error) {
	for _, where := range splitList(g.get("log-outputs", "default")) {
		switch where {
		case "default", "systemd/journal":
			where = "stderr"
		case "":
			return nil, g.wrong("log-outputs", "take stderr, stdout or names of files, with commas between")
		}
		all = append(all, where)
	}
	return all, nil
}

func (g *given) progress(to *time.Duration) error {
	const name = "watch-progress-notify-interval"
	if !g.has(name) {
		return nil
	}
	if err := cmdline.DurationOrNone(to, time.Millisecond, 365*24*time.Hour)(g.text[name]); err != nil {
		return g.wrong(name, "%w", err)
	}
	return nil
}
