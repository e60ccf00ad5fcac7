// Package embed replaces etcd's package of the same name, to the extent that the tests of
// k8s.io/apiserver need it. A server is the program $ETCD_SERVER, started with etcd's
// flags. With ETCD_MEMBERS=3 it is a three-node cluster, and clients get all three URLs.
package embed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// Config has the fields that the tests set.
type Config struct {
	Name, Dir, InitialCluster             string
	ListenClientUrls, AdvertiseClientUrls []url.URL
	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ClientTLSInfo                         transport.TLSInfo
	WatchProgressNotifyInterval           time.Duration
	QuotaBackendBytes                     int64
	UnsafeNoFsync                         bool
	ZapLoggerBuilder                      any
}

// NewConfig returns an empty configuration.
func NewConfig() *Config { return &Config{} }

// InitialClusterFromName returns "", because StartEtcd determines the members.
func (*Config) InitialClusterFromName(string) string { return "" }

// NewZapLoggerBuilder ignores the logger, because the program logs to a file.
func NewZapLoggerBuilder(*zap.Logger) any { return nil }

// Etcd is a running server process, or a cluster of them.
type Etcd struct {
	Server *Server
	err    chan error
}

// Server provides the methods that the tests call on etcd's server.
type Server struct {
	urls    []string
	stop    context.CancelFunc
	running sync.WaitGroup
}

// StartEtcd starts the program and waits until it answers.
func StartEtcd(cfg *Config) (*Etcd, error) {
	members, err := cfg.members()
	if err != nil {
		return nil, err
	}
	running, stop := context.WithCancel(context.Background())
	e := &Etcd{&Server{stop: stop}, make(chan error, len(members))}
	for _, m := range members {
		e.Server.urls = append(e.Server.urls, m.client)
		if err := e.start(running, m, cfg.flags()); err != nil {
			e.Close()
			return nil, err
		}
	}
	go func() {
		e.Server.running.Wait()
		close(e.err)
	}()
	for _, m := range members {
		if err := e.answers(m.client, cfg.ClientTLSInfo); err != nil {
			e.Close()
			return nil, errors.Join(err, <-e.err)
		}
	}
	return e, nil
}

func (e *Etcd) start(running context.Context, m member, flags []string) error {
	log, err := os.Create(m.dir + ".log")
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.CommandContext(running, os.Getenv("ETCD_SERVER"), append(m.flags(), flags...)...)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	e.Server.running.Go(func() {
		err := cmd.Wait()
		if running.Err() == nil {
			text, _ := os.ReadFile(log.Name())
			e.err <- fmt.Errorf("%s exited unexpectedly: %v\n%s", m.name, err, text)
		}
	})
	return nil
}

// flags returns the flags that apply cfg to every member.
func (cfg *Config) flags() []string {
	all := []string{"--log-level", "error"}
	if cfg.UnsafeNoFsync {
		all = append(all, "--unsafe-no-fsync")
	}
	if d := cfg.WatchProgressNotifyInterval; d > 0 {
		all = append(all, "--watch-progress-notify-interval", d.String())
	}
	if n := cfg.QuotaBackendBytes; n > 0 {
		all = append(all, "--quota-backend-bytes", strconv.FormatInt(n, 10))
	}
	if certs := cfg.ClientTLSInfo; certs.CertFile != "" {
		all = append(all, "--cert-file", certs.CertFile, "--key-file", certs.KeyFile, "--trusted-ca-file", certs.TrustedCAFile)
	}
	return all
}

// answers waits until the server at url responds. It waits for the port first, because a
// client that cannot connect backs off for a second.
func (e *Etcd) answers(url string, certs transport.TLSInfo) error {
	tls, err := certs.ClientConfig()
	if err != nil {
		return err
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, TLS: tls, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer client.Close()
	_, addr, _ := strings.Cut(url, "://")
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			_, err = client.Get(ctx, "/")
			cancel()
		}
		if err == nil || time.Since(began) > 30*time.Second || len(e.err) > 0 {
			return err
		}
	}
}

// Err returns a channel of errors, which is closed when all processes have exited.
func (e *Etcd) Err() <-chan error { return e.err }

// Close kills the processes. A graceful shutdown of etcd would wait for connected clients.
func (e *Etcd) Close() {
	e.Server.Stop()
	e.Server.running.Wait()
}

// Stop kills the processes without waiting for them to exit.
func (s *Server) Stop() { s.stop() }

// ReadyNotify returns a closed channel, because StartEtcd has already waited.
func (*Server) ReadyNotify() <-chan struct{} {
	ready := make(chan struct{})
	close(ready)
	return ready
}

// Cluster returns the server itself.
func (s *Server) Cluster() *Server { return s }

// ClientURLs returns the URLs on which the members serve clients.
func (s *Server) ClientURLs() []string { return s.urls }
