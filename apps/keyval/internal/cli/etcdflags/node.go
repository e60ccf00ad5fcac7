package etcdflags

import (
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

// ready is what etcd logs when it serves. Scripts wait for it.
const ready = "ready to serve client requests"

// A Node is a parsed etcd configuration.
type Node struct {
	// Version reports whether the user only asked for the version.
	Version bool
	// Outputs are where to log: stderr, stdout or files.
	Outputs []string

	given *given
	dir   string
	self  string
	addresses
	bootstrap
	certificates
}

// Read parses flags and the environment, whose entries are NAME=VALUE. It returns [ErrHelp] if
// the user asked for help.
func Read(args, environ []string) (*Node, error) {
	g, err := read(args, environ)
	if err != nil {
		return nil, err
	}
	if g.on("version") {
		return &Node{Version: true}, nil
	}
	if refused := g.refuse(); len(refused) > 0 {
		return nil, refused[0]
	}
	return g.node(func(dir string) bool {
		etcds, _ := datadir.FindEtcd(dir) // the node reports the error
		return etcds != nil || datadir.IsDataDir(dir)
	})
}

// Inspect is like [Read] for a member that has data, which it leaves alone. It continues without the
// flags that keyval refuses, and returns why it does. If keyval cannot use the other flags either, it
// adds that reason, and the node is nil. err is for flags that cannot be parsed.
func Inspect(args, environ []string) (n *Node, refused []error, err error) {
	g, err := read(args, environ)
	if err != nil {
		return nil, nil, err
	}
	refused = g.refuse()
	n, unusable := g.node(func(string) bool { return true })
	if unusable != nil {
		return nil, append(refused, unusable), nil
	}
	return n, refused, nil
}

func (g *given) node(hasData func(dir string) bool) (*Node, error) {
	n := &Node{given: g, self: g.get("name", "default")}
	n.dir = g.get("data-dir", n.self+".etcd")
	all, err := g.members()
	if err != nil {
		return nil, err
	}
	if n.bootstrap, err = g.bootstrap(n.self, all, hasData(n.dir)); err != nil {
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

// refuse unsets the flags that would be unsafe or surprising to ignore, and returns an error for each.
func (g *given) refuse() (all []error) {
	for _, name := range slices.Sorted(maps.Keys(g.text)) {
		if g.refuses(name) {
			all = append(all, cmdline.Usagef("%s: keyval does not have this: %s", g.label[name], refused[name].instead)) // some are secrets
			delete(g.text, name)
		}
	}
	// Without a signing key, etcd accepts tokens that were signed elsewhere.
	if kind := g.text["auth-token"]; strings.HasPrefix(kind, "jwt") && !strings.Contains(kind, "priv-key=") {
		all = append(all, cmdline.Usagef("%s: keyval accepts only its own tokens: clients must log in with a password", g.label["auth-token"]))
		delete(g.text, "auth-token")
	}
	return all
}

func (g *given) refuses(name string) bool {
	r, ok := refused[name]
	if name == "wal-dir" && filepath.Clean(g.text[name]) == filepath.Join(g.text["data-dir"], "member", "wal") {
		return false // etcd's default
	}
	return ok && g.text[name] != r.harmless && !(r.isSwitch && !g.on(name))
}

// Config returns the node's settings. keyval's own flags override etcd's, and cover whatever
// etcd has no flag for.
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
	cfg.EtcdMetrics, cfg.ExtensiveMetrics = true, n.given.text["metrics"] == "extensive"
	cfg.Dir, cfg.EtcdLayout, cfg.Ready = n.dir, true, ready
	cfg.ForceNewCluster = n.given.on("force-new-cluster")
	for _, p := range n.clients[1:] {
		cfg.AlsoHTTP = append(cfg.AlsoHTTP, p.addr)
	}
	for _, p := range n.plain {
		cfg.PlainHTTP = append(cfg.PlainHTTP, p.addr)
	}
	cfg.PeerPort = true
	for _, p := range n.advertised {
		if p.host() != n.client.host() && !address.IsWildcard(p.addr) && !address.IsLoopback(p.addr) {
			cfg.AllowedHosts = append(cfg.AllowedHosts, p.host())
		}
	}
	if len(n.metrics) > 1 {
		for _, p := range n.metrics[1:] {
			cfg.AlsoMetrics = append(cfg.AlsoMetrics, p.addr)
		}
	}
	if len(cfg.Join) == 0 { // otherwise -join finds the peers
		if n.errNoPeers != nil {
			return cfg, n.errNoPeers
		}
		cfg.Peers, cfg.BootstrapExpect = n.peers, n.expect
	}
	cfg.ClusterToken, cfg.Listing = n.token, n.listing(cfg)
	n.encrypt(&cfg, n.given.text["cipher-suites"])
	err = n.given.limits(&cfg)
	return cfg, err
}

// A preset is a keyval flag that is set from an etcd flag.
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

// Log logs the flags that have no effect, or a different one than in etcd.
func (n *Node) Log(log *slog.Logger) {
	g := n.given
	var without []string
	for _, name := range slices.Sorted(maps.Keys(g.text)) {
		if slices.Contains(unusedSwitches, name) || slices.Contains(unusedValues, name) || n.ignores(name) {
			without = append(without, g.label[name])
		}
	}
	if len(without) > 0 {
		log.Info("some etcd flags have no effect here", "flags", without)
	}
	if len(g.unknown) > 0 {
		log.Info("ignoring variables or configuration file entries that match no etcd flag", "names", g.unknown)
	}
	g.warnOfLeftovers(log)
	g.warnOfLimits(log)
	if len(n.addresses.unused) > 0 {
		log.Warn("a node listens on only one peer URL", "listens", n.peer.addr, "not", n.addresses.unused)
	}
}

// usualSnapshotCount is the number of entries after which keyval checks whether a snapshot is
// due. It also considers their size, so a higher count would only lengthen the log.
const usualSnapshotCount = 8192

// number parses a flag as an integer from 0 to limit. It returns 0 if the flag is unset.
func (g *given) number(name string, limit uint64) (uint64, error) {
	text := g.get(name, "0")
	n, err := strconv.ParseUint(text, 0, 64)
	if err != nil || n > limit {
		return 0, g.invalid(name, "use a whole number from 0 to %d", limit)
	}
	return n, nil
}

// ignores reports whether a supported flag has no effect with its value or with the other
// flags.
func (n *Node) ignores(name string) bool {
	g := n.given
	switch name {
	case "auto-compaction-retention":
		return g.get("auto-compaction-mode", "periodic") == "periodic" && g.text[name] != "0" && g.retentionAge() == 0
	case "snapshot-count":
		count, _ := strconv.ParseUint(g.text[name], 0, 64)
		return count > usualSnapshotCount
	case "enable-pprof":
		return g.on(name) && len(n.metrics) == 0
	}
	return n.certificates.ignore(name)
}

// logging maps etcd's logging flags and --snapshot-count to keyval's flags.
func (g *given) logging(flags *server.Flags) {
	level := strings.Replace(strings.ToLower(g.text["log-level"]), "warning", "warn", 1)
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
		if n, err := strconv.ParseUint(count, 10, 64); err != nil || n > 0 && n <= usualSnapshotCount { // 0 is the default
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
			return nil, g.invalid("log-outputs", "use stderr, stdout or file names, separated by commas")
		}
		all = append(all, where)
	}
	return all, nil
}
