package demo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/cluster"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
	"github.com/forkbikash/keyval/core/httpapi"
)

// DefaultAddr is the default address of the page.
const DefaultAddr = "localhost:11080"

const (
	maxConns        = 64
	shutdownTimeout = 2 * time.Second
)

// Config configures the demo.
type Config struct {
	Addr  string // host:port; port 0 picks a free port
	Setup cluster.Setup
}

// Serve starts a cluster and serves its page until ctx ends. It calls ready with the page's
// URL.
func Serve(ctx context.Context, cfg Config, log *slog.Logger, ready func(url string)) error {
	listener, err := net.Listen("tcp", cfg.Addr)
	if err != nil {
		return fmt.Errorf("serve the page: %w: use -addr localhost:0 to pick a free port", err)
	}
	defer listener.Close()
	record := recording.New()
	c, err := cluster.Open(cfg.Setup, record)
	if err != nil {
		return fmt.Errorf("start the cluster: %w", err)
	}
	defer c.Close()
	host, _, _ := net.SplitHostPort(cfg.Addr) // Listen has accepted it
	h := newHandler(c, record, host)
	defer h.close()
	server := httpapi.NewServer(h, httpapi.Options{RequestTimeout: longestRequest, MaxConns: maxConns, Logger: log})
	server.RegisterOnShutdown(h.endStreams)
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()
	ready(urlOf(listener.Addr(), host))
	select {
	case err := <-ended:
		return fmt.Errorf("serve the page: %w", err)
	case <-ctx.Done():
	}
	within, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	if err := server.Shutdown(within); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("stop serving: %w", err)
	}
	return server.Close()
}

// urlOf returns the URL at which a browser on this machine reaches the page.
func urlOf(at net.Addr, host string) string {
	_, port, _ := net.SplitHostPort(at.String())
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "localhost"
	}
	return "http://" + net.JoinHostPort(host, port) + "/"
}
