package etcdflags

import (
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/apps/keyval/server"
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
