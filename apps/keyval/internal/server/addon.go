package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/counts"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/logqueue"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/space"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/storage/stall"
)

// An Addon is the part of a node that needs large libraries: etcd's API and data, metrics, profiles and
// traces. Package addons has the program's, and package metered one with only the metrics. The node calls the
// methods in this order.
type Addon interface {
	// OpenEtcd reads the files of an etcd member.
	OpenEtcd(ctx context.Context, database string, logs []string) (*etcddata.Dir, error)
	// LogCalls returns the observer of the named log store.
	LogCalls(store string) func(stall.Call, time.Duration, error)
	// ConfigureServer is called when web is otherwise configured, and before it serves.
	ConfigureServer(web *http.Server, security *ports.Security)
	// ConfigureNode is called just before the node opens.
	ConfigureNode(c *node.Config)
	// ConfigureAPI is called just before the HTTP API is created.
	ConfigureAPI(ctx context.Context, p Parts, o *httpapi.Options) error
	// Handler returns the handler that serves h, and the addon's own paths with the same service.
	Handler(s *service.Service, h *httpapi.Handler) http.Handler
	// Drain ends the addon's requests during a graceful shutdown.
	Drain(ctx context.Context)
}

// Parts are what an [Addon] needs of an open node.
type Parts struct {
	Node     *node.Node
	Security *ports.Security
	Space    *space.Monitor
	Logs     logqueue.Writer

	Unready       func(context.Context) string // why GET /readyz fails, or ""
	Votes         func() bool
	LacksCopies   func() bool  // see [server.lacksCopies]
	CheckLogStore func() error // fails while a call to the log store hangs
}

// StartingText is the reason why a node is not ready before it serves its API.
const StartingText = "the node is starting"

func (s *server) openAddon() {
	if s.addon = new(NoAddon); s.cfg.Addon != nil {
		s.addon = s.cfg.Addon(s.cfg, s.log, s.onClose)
	}
}

// ListenForMetrics listens on [Config.MetricsAddrs], of which there must be one.
func (c Config) ListenForMetrics(ctx context.Context) (net.Listener, error) {
	l, err := ports.Listen(ctx, c.MetricsAddrs()...)
	if failed, ok := errors.AsType[*ports.ListenError](err); ok {
		return nil, fmt.Errorf("-metrics-addr=%s: %w: choose another address", failed.Addr, address.PlainError(err))
	}
	return l, nil
}

func (s *server) parts() Parts {
	return Parts{
		Node: s.node, Security: s.security, Space: s.space, Logs: s.logs,
		Unready: s.unready, Votes: s.votes, LacksCopies: s.lacksCopies, CheckLogStore: s.checkLogStore,
	}
}

// NoAddon stands in for an addon. Of the metrics, it serves only the one from which doctor finds a slow disk.
type NoAddon struct{ appends counts.Appends }

// OpenEtcd implements [Addon].
func (*NoAddon) OpenEtcd(context.Context, string, []string) (*etcddata.Dir, error) {
	return nil, errors.New("only the keyval program reads it")
}

// LogCalls implements [Addon].
func (a *NoAddon) LogCalls(string) func(stall.Call, time.Duration, error) {
	return func(c stall.Call, took time.Duration, _ error) {
		if c == stall.Append {
			a.appends.Add(took)
		}
	}
}

// ConfigureAPI implements [Addon].
func (a *NoAddon) ConfigureAPI(_ context.Context, _ Parts, o *httpapi.Options) error {
	o.Metrics = &a.appends
	return nil
}

// ConfigureServer implements [Addon].
func (*NoAddon) ConfigureServer(*http.Server, *ports.Security) {}

// ConfigureNode implements [Addon].
func (*NoAddon) ConfigureNode(*node.Config) {}

// Handler implements [Addon].
func (*NoAddon) Handler(_ *service.Service, h *httpapi.Handler) http.Handler { return h }

// Drain implements [Addon].
func (*NoAddon) Drain(context.Context) {}
