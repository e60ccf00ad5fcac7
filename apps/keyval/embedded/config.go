package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/hooks"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/walstore"
	"github.com/forkbikash/keyval/transport/tcp"
)

// Config describes a node. It needs Dir or InMemory; the other fields have defaults. Messages name a field by
// keyval's flag, given in parentheses.
type Config struct {
	Dir      string // the data directory, which is created if needed
	InMemory bool   // keep nothing once the node stops (-inmem)
	ID       string // unique in the cluster; by default the one in Dir, or the Raft address (-id)

	// The addresses to listen on, by default localhost:11000 and localhost:12000 (-haddr, -raddr). Port 0
	// chooses a free one. Other nodes call the advertised addresses, if they differ (-haddr-adv, -raddr-adv).
	HTTPAddr, RaftAddr           string
	HTTPAdvertise, RaftAdvertise string

	// Join has HTTP addresses of the cluster's nodes, and may include this one (-join). Without any, a new
	// node founds a cluster. If Expect is set, that many nodes form one together (-bootstrap-expect).
	Join   []string
	Expect int

	// The backends, by default walstore.Open and tcp.Open. The name of one of your own is "custom" unless
	// set, and must be the one that other programs use for it. NAME:ARG passes options (-log-store, -transport).
	LogStore                    logstore.Opener
	Transport                   rafttransport.Opener
	LogStoreName, TransportName string

	// Secure founds a cluster that encrypts all traffic and requires a login (-secure). JoinToken is for
	// its other nodes, from keyval token join; or for all that start together, from keyval token new.
	Secure    bool
	JoinToken string
	// User is the user as which [Node.Client] acts once the cluster requires a login. The default is root.
	User string

	// Flags are keyval's flags for all that has no field here, such as "-nonvoter" or "-max-format=12".
	Flags []string
	// Metrics, from keyvalmetrics.New, gives the node all of keyval's metrics.
	Metrics Metrics
	// Logger gets the node's messages, and must not block. By default, warnings and errors go to [slog.Default].
	Logger *slog.Logger
}

// Metrics is implemented by the Collector of package keyvalmetrics.
type Metrics interface{ hooks.Metrics }

// reservePorts replaces each port 0 with a free one, which stays reserved until its result is closed.
func (c *Config) reservePorts(ctx context.Context) (reserved []io.Closer, _ error) {
	for listen, advertise := range map[*string]*string{&c.HTTPAddr: &c.HTTPAdvertise, &c.RaftAddr: &c.RaftAdvertise} {
		host, port, err := net.SplitHostPort(*listen)
		if err != nil || port != "0" {
			continue
		}
		port, r, err := address.Reserve(ctx, host)
		if err != nil {
			return reserved, fmt.Errorf("choose a port for %s: %w", *listen, err)
		}
		*listen, reserved = net.JoinHostPort(host, port), append(reserved, r)
		if rest, ok := strings.CutSuffix(*advertise, ":0"); ok {
			*advertise = rest + ":" + port
		}
	}
	return reserved, nil
}

// backends returns the table with the node's backends, and their NAME[:ARG].
func (c *Config) backends() (t backend.Table, logStore, transport string) {
	openStore, openTransport := c.LogStore, c.Transport
	switch {
	case c.InMemory:
		openStore = memstore.Open
	case openStore == nil:
		openStore = walstore.Open
	}
	if openTransport == nil {
		openTransport = tcp.Open
	}
	logStore = cmp.Or(c.LogStoreName, backend.LogStoreName(openStore), "custom")
	transport = cmp.Or(c.TransportName, backend.TransportName(openTransport), "custom")
	return backend.Table{
		LogStores:  map[string]logstore.Opener{withoutArg(logStore): openStore},
		Transports: map[string]rafttransport.Opener{withoutArg(transport): openTransport},
	}, logStore, transport
}

func withoutArg(choice string) string {
	name, _, _ := strings.Cut(choice, ":")
	return name
}

// check refuses the mistakes that keyval's flags cannot make.
func (c *Config) check(logStore, transport string) error {
	switch {
	case c.InMemory && (c.Dir != "" || c.LogStore != nil || c.LogStoreName != ""):
		return errors.New("InMemory keeps nothing, so it takes neither a Dir nor a log store: omit one of them")
	case !c.InMemory && c.Dir == "":
		return errors.New("there is no Dir: name a data directory, or set InMemory to keep nothing")
	case !c.InMemory && withoutArg(logStore) == backend.InMemory:
		return errors.New("the log store inmem would keep nothing in Dir: choose another, or set InMemory instead")
	case !c.InMemory && c.LogStore == nil && withoutArg(logStore) != "wal":
		return fmt.Errorf("LogStoreName is %q, but LogStore is nil: set it to that store's Open", logStore)
	case c.Transport == nil && withoutArg(transport) != "tcp":
		return fmt.Errorf("TransportName is %q, but Transport is nil: set it to that transport's Open", transport)
	}
	return nil
}

// A field is one of [Config] that stands for a flag. Its text is empty if it is not set.
type field struct{ flag, name, text string }

func (c *Config) fields(logStore, transport string) []field {
	var expect string
	if c.Expect != 0 {
		expect = strconv.Itoa(c.Expect)
	}
	return []field{
		{"id", "ID", c.ID},
		{"haddr", "HTTPAddr", c.HTTPAddr},
		{"raddr", "RaftAddr", c.RaftAddr},
		{"haddr-adv", "HTTPAdvertise", c.HTTPAdvertise},
		{"raddr-adv", "RaftAdvertise", c.RaftAdvertise},
		{"join", "Join", strings.Join(c.Join, ",")},
		{"bootstrap-expect", "Expect", expect},
		{"log-store", "LogStoreName", logStore},
		{"transport", "TransportName", transport},
		{"secure", "Secure", strconv.FormatBool(c.Secure)},
	}
}

// forServer converts c. It goes through keyval's flags, and so has their defaults and their checks.
func (c *Config) forServer() (server.Config, backend.Table, error) {
	table, logStore, transport := c.backends()
	if err := c.check(logStore, transport); err != nil {
		return server.Config{}, table, err
	}
	flags := server.NewFlags(table)
	if err := c.parseFlags(flags); err != nil {
		return server.Config{}, table, err
	}
	for _, f := range c.fields(logStore, transport) {
		if f.text != "" {
			flags.Preset(f.flag, f.name, f.text)
		}
	}
	flags.PresetJoinToken("JoinToken", c.JoinToken)
	cfg, err := flags.Config(func(string) string { return "" })
	if err != nil {
		return cfg, table, err
	}
	if len(c.Join) > 0 && len(cfg.Join) == 0 {
		return cfg, table, errors.New("Join has only an empty address: name a node, or leave it nil to found a cluster") //nolint:staticcheck // it is a field's name
	}
	cfg.Dir, cfg.Version, cfg.Ready = c.Dir, server.ModuleVersion(), "the node serves"
	cfg.Log, cfg.Local = cmp.Or(c.Logger, slog.New(warnings{slog.Default().Handler()})), server.NewLocal(cmp.Or(c.User, "root"))
	return cfg, table, nil
}

// warnings is a handler that drops the messages below [slog.LevelWarn].
type warnings struct{ slog.Handler }

func (h warnings) Enabled(ctx context.Context, l slog.Level) bool {
	return l >= slog.LevelWarn && h.Handler.Enabled(ctx, l)
}

func (h warnings) WithAttrs(all []slog.Attr) slog.Handler { return warnings{h.Handler.WithAttrs(all)} }

func (h warnings) WithGroup(name string) slog.Handler { return warnings{h.Handler.WithGroup(name)} }
