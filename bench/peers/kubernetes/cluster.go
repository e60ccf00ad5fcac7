package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/bench/peers/internal/servers"
	"github.com/forkbikash/keyval/rafttransport/slowlink"
)

const members = 3

// A store describes how to start a cluster.
type store struct {
	name    string
	command []string // takes etcd's flags
	tls     bool
	parent  string // of the cluster's directory

	linked bool // members reach each other through links
	alone  bool // there is one member
}

func (s store) String() string {
	if s.tls {
		return s.name + " with mutual TLS"
	}
	return s.name
}

// A cluster is a running store.
type cluster struct {
	servers.Cluster
	clients []*clientv3.Client
	links   []*slowlink.Link // in front of each member, if the store is linked
}

// with starts a new cluster, calls f when all members serve reads, and removes the cluster.
func (s store) with(ctx context.Context, f func(*cluster) error) (err error) {
	c := new(cluster)
	if c.Dir, err = os.MkdirTemp(s.parent, "keyval-kubernetes-"); err != nil {
		return err
	}
	defer func() {
		for _, client := range c.clients {
			_ = client.Close() // no request is pending
		}
		err = errors.Join(err, c.Failure())
		c.KillAll()
		for _, l := range c.links {
			err = errors.Join(err, l.Close())
		}
		err = errors.Join(err, os.RemoveAll(c.Dir))
	}()
	config, err := writeCertificates(c.Dir)
	if err != nil {
		return err
	}
	if s.tls {
		c.TLS = config
	}
	size := members
	if s.alone {
		size = 1
	}
	if s.linked {
		c.Advertise = c.link
	}
	if err := c.Open(ctx, size, c.command(s)...); err != nil {
		return err
	}
	return f(c)
}

// command returns what the command lines of all members have in common.
func (c *cluster) command(s store) []string {
	command := append(slices.Clone(s.command), servers.LargeQuota)
	if s.tls {
		for _, prefix := range []string{"--", "--peer-"} {
			command = append(command, prefix+"client-cert-auth", prefix+"trusted-ca-file="+c.Path(caCert),
				prefix+"cert-file="+c.Path(serverCert), prefix+"key-file="+c.Path(serverKey))
		}
	}
	return command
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

// connect returns a client that uses the endpoints in turn, by default all members. It is closed
// with the cluster.
func (c *cluster) connect(endpoints ...string) (*clientv3.Client, error) {
	if len(endpoints) == 0 {
		endpoints = c.Endpoints()
	}
	client, err := c.Dial(endpoints)
	if err == nil {
		c.clients = append(c.clients, client)
	}
	return client, err
}

// cpu returns the CPU time that all members have used.
func (c *cluster) cpu() (all time.Duration) {
	for _, p := range c.Nodes {
		all += cpuTime(p.Process)
	}
	return all
}

// cpuRate returns a function that reports the CPU use since this call, in ms a second.
func (c *cluster) cpuRate() func() float64 {
	start, before := time.Now(), c.cpu()
	return func() float64 { return ms(c.cpu()-before) / time.Since(start).Seconds() }
}

// peakMB returns the peak memory of the largest member.
func (c *cluster) peakMB() (most float64) {
	for _, p := range c.Nodes {
		most = max(most, float64(p.Memory())/1e6)
	}
	return most
}
