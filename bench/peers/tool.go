package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/forkbikash/keyval/bench/peers/etcdtool"
)

// viaTool prefixes the operations that etcd's benchmark tool measures, against etcd or any
// store that serves its API.
const viaTool = "benchmark-"

// speaksEtcd is a cluster that the benchmark can use.
type speaksEtcd interface{ EtcdEndpoints() []string }

func (c *etcdCluster) EtcdEndpoints() (all []string) {
	for _, n := range c.Nodes {
		all = append(all, n.HTTP)
	}
	return all
}

// EtcdEndpoints implements speaksEtcd.
func (c etcdAPICluster) EtcdEndpoints() []string { return c.clients.EtcdEndpoints() }

// toolCases lists the tool's measurements. Each takes a few seconds.
var toolCases = []struct {
	Case
	total int // operations
	args  []string
}{
	{Case{viaTool + "put", 1}, 2000, toolPut},
	{Case{viaTool + "put", 64}, 30_000, toolPut},
	{Case{viaTool + "range-linearizable", 64}, 50_000, []string{"range", "a", "--consistency=l"}},
	{Case{viaTool + "watch-latency", 1}, 1000, []string{"watch-latency", "--put-rate=500"}},
}

var toolPut = []string{"put", "--key-size=16", "--val-size=128", "--key-space-size=10000"}

func casesOfTool() (all []Case) {
	for _, one := range toolCases {
		all = append(all, one.Case)
	}
	return all
}

func toolOps() (all []string) {
	for _, one := range toolCases {
		all = append(all, one.Op)
	}
	return all
}

func (c Case) isTool() bool { return strings.HasPrefix(c.Op, viaTool) }

// measureTool measures c by running program.
func (c Case) measureTool(ctx context.Context, on Cluster, program string) (m Measurement, err error) {
	speaks, ok := on.(speaksEtcd)
	if !ok {
		return m, errors.New("the peer does not serve etcd's API")
	}
	args := []string{
		"--endpoints=" + strings.Join(speaks.EtcdEndpoints(), ","),
		fmt.Sprint("--clients=", c.Clients), fmt.Sprint("--conns=", c.Clients),
	}
	total := 0
	for _, one := range toolCases {
		if one.Case != c {
			continue
		}
		total = one.total
		args = append(args, one.args...)
		if one.args[0] == "watch-latency" {
			args = append(args, fmt.Sprint("--put-total=", total))
		} else {
			args = append(args, fmt.Sprint("--total=", total))
		}
	}
	before := on.CPU()
	m.Writes, err = etcdtool.Run(ctx, program, args...)
	m.Case, m.CPU = c, (on.CPU()-before)/time.Duration(total)
	return m, err
}
