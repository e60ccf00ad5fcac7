package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/rafttransport/slowlink"
)

const members = 3

// A store describes how to start a cluster.
type store struct {
	name    string
	command []string // takes etcd's flags
	tls     bool
	parent  string // of the cluster's directory

	flags       []string // more of etcd's
	keyvalFlags []string // which etcd lacks
	linked      bool     // members reach each other through links
	alone       bool     // there is one member
}

func (s store) isEtcd() bool { return s.name == "etcd" }

// run runs a client command of keyval.
func (s store) run(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, s.command[0], args...).CombinedOutput(); err != nil { //nolint:gosec // the user chose the program
		return fmt.Errorf("keyval %s: %w: %s", args[0], err, out)
	}
	return nil
}

func (s store) String() string {
	if s.tls {
		return s.name + " with mutual TLS"
	}
	return s.name
}

// A cluster is a running store.
type cluster struct {
	processes
	endpoints []string
	tls       *tls.Config // nil in plain text
	clients   []*clientv3.Client
	links     []*slowlink.Link // in front of each member, if the store is linked
}

// with starts a new cluster, calls f when all members serve reads, and removes the cluster.
func (s store) with(ctx context.Context, f func(*cluster) error) (err error) {
	c := new(cluster)
	if c.dir, err = os.MkdirTemp(s.parent, "keyval-kubernetes-"); err != nil {
		return err
	}
	defer func() {
		for _, client := range c.clients {
			_ = client.Close() // no request is pending
		}
		err = errors.Join(err, c.exited())
		c.kill()
		for _, l := range c.links {
			err = errors.Join(err, l.Close())
		}
		err = errors.Join(err, os.RemoveAll(c.dir))
	}()
	config, err := writeCertificates(c.dir)
	if err != nil {
		return err
	}
	if s.tls {
		c.tls = config
	}
	if err := c.startMembers(s); err != nil {
		return err
	}
	for _, endpoint := range c.endpoints {
		if err := c.awaitMember(ctx, endpoint); err != nil {
			return err
		}
	}
	return f(c)
}

func (c *cluster) startMembers(s store) error {
	size := members
	if s.alone {
		size = 1
	}
	addrs, err := fleet.FreeAddrs(2 * size)
	if err != nil {
		return err
	}
	scheme, common := "http://", []string{"--log-level=warn", fmt.Sprint("--quota-backend-bytes=", int64(8<<30))}
	if s.tls {
		scheme = "https://"
		for _, prefix := range []string{"--", "--peer-"} {
			common = append(common, prefix+"client-cert-auth", prefix+"trusted-ca-file="+c.path(caCert),
				prefix+"cert-file="+c.path(serverCert), prefix+"key-file="+c.path(serverKey))
		}
	}
	var initial []string
	var own [][]string
	for i := range size {
		name, peer, advertised := fmt.Sprint("member", i), addrs[size+i], addrs[size+i]
		if s.linked {
			if advertised, err = c.link(peer); err != nil {
				return err
			}
		}
		c.endpoints = append(c.endpoints, scheme+addrs[i])
		initial = append(initial, name+"="+scheme+advertised)
		own = append(own, c.memberFlags(name, scheme, addrs[i], peer, advertised))
	}
	command := s.command[1:]
	if !s.isEtcd() {
		command = slices.Concat(s.keyvalFlags, command)
	}
	for i := range size {
		args := slices.Concat(command, common, s.flags, own[i], []string{"--initial-cluster=" + strings.Join(initial, ",")})
		if err := c.start(fmt.Sprint("member", i), s.command[0], args...); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) memberFlags(name, scheme, client, peer, advertised string) []string {
	return []string{
		"--name=" + name, "--data-dir=" + c.path(name),
		"--listen-client-urls=" + scheme + client, "--advertise-client-urls=" + scheme + client,
		"--listen-peer-urls=" + scheme + peer, "--initial-advertise-peer-urls=" + scheme + advertised,
	}
}

// link adds a link to target, and returns its address.
func (c *cluster) link(target string) (string, error) {
	l, err := slowlink.Listen(target, slowlink.Config{})
	if err != nil {
		return "", err
	}
	c.links = append(c.links, l)
	return l.Addr(), nil
}

func (c *cluster) awaitMember(ctx context.Context, endpoint string) error {
	return c.await(ctx, "a read at "+endpoint, 100*time.Millisecond, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		client, err := c.dial(endpoint) // a new one, since gRPC backs off after a refused connection
		if err != nil {
			return err
		}
		defer client.Close() //nolint:errcheck // it was only queried
		_, err = client.Get(ctx, "/registry/health")
		return err
	})
}

func (c *cluster) dial(endpoints ...string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: c.tls, Logger: zap.NewNop()})
}

// connect returns a client that uses the endpoints in turn, by default all members. It is closed
// with the cluster.
func (c *cluster) connect(endpoints ...string) (*clientv3.Client, error) {
	if len(endpoints) == 0 {
		endpoints = c.endpoints
	}
	client, err := c.dial(endpoints...)
	if err == nil {
		c.clients = append(c.clients, client)
	}
	return client, err
}

// leader returns the index of the leader.
func (c *cluster) leader(ctx context.Context) (leader int, err error) {
	client, err := c.dial(c.endpoints...)
	if err != nil {
		return 0, err
	}
	defer client.Close() //nolint:errcheck // it was only queried
	err = c.await(ctx, "a leader", 100*time.Millisecond, func(ctx context.Context) error {
		for i, endpoint := range c.endpoints {
			if s, err := client.Status(ctx, endpoint); err == nil && s.Leader == s.Header.MemberId {
				leader = i
				return nil
			}
		}
		return errors.New("no member is the leader")
	})
	return leader, err
}

// processes is a group of programs that keep their files in one directory.
type processes struct {
	dir     string
	running []process
}

type process struct {
	name    string
	command []string
	*fleet.Process
}

func (ps *processes) path(name string) string { return filepath.Join(ps.dir, name) }

func (ps *processes) start(name, program string, args ...string) error {
	p, err := fleet.Start(ps.path(name+".log"), program, args...)
	if err == nil {
		ps.running = append(ps.running, process{name, append([]string{program}, args...), p})
	}
	return err
}

// restart starts the program at index i again, after it was killed.
func (ps *processes) restart(i int) error {
	old := &ps.running[i]
	p, err := fleet.Start(ps.path(old.name+".log"), old.command[0], old.command[1:]...)
	if err == nil {
		old.Process = p
	}
	return err
}

func (ps *processes) kill() {
	for _, p := range slices.Backward(ps.running) {
		p.Kill()
	}
}

// exited returns an error with the end of its log if a program has exited.
func (ps *processes) exited() error {
	for _, p := range ps.running {
		select {
		case <-p.Exited():
			log, _ := os.ReadFile(ps.path(p.name + ".log")) // a missing log is an empty one
			return fmt.Errorf("%s has exited: %s", p.name, bytes.TrimSpace(log[max(0, len(log)-1000):]))
		default:
		}
	}
	return nil
}

// awaitTimeout is far more than a busy machine needs.
const awaitTimeout = 5 * time.Minute

// await polls until cond returns nil. It gives up if a program exits.
func (ps *processes) await(ctx context.Context, want string, interval time.Duration, cond func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()
	for {
		err := cond(ctx)
		if err == nil {
			return nil
		}
		if exited := ps.exited(); exited != nil {
			return fmt.Errorf("waiting for %s: %w", want, exited)
		}
		if stopped := sleep(ctx, interval); stopped != nil {
			return fmt.Errorf("waiting for %s: %w; last error: %w", want, stopped, err)
		}
	}
}

// cpu returns the CPU time that all programs have used.
func (ps *processes) cpu() (all time.Duration) {
	for _, p := range ps.running {
		all += cpuTime(p.Process)
	}
	return all
}

// cpuRate returns a function that reports the CPU use since this call, in ms a second.
func (ps *processes) cpuRate() func() float64 {
	start, before := time.Now(), ps.cpu()
	return func() float64 { return ms(ps.cpu()-before) / time.Since(start).Seconds() }
}

// peakMB returns the peak memory of the largest program.
func (ps *processes) peakMB() (most float64) {
	for _, p := range ps.running {
		most = max(most, float64(p.Memory())/1e6)
	}
	return most
}
