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

func (c *etcdCluster) EtcdEndpoints() []string { return c.endpoints }

// EtcdEndpoints implements speaksEtcd.
func (c etcdAPICluster) EtcdEndpoints() []string { return c.clients.endpoints }

// toolCases lists the tool's measurements, with their arguments and the number of
// operations per client.
var toolCases = []struct {
	name    string
	clients []int
	total   int // operations per client, counting at most 64 clients
	args    []string
}{
	{"put", []int{1, 64, 1000}, 1000, []string{"put", "--key-size=16", "--val-size=128", "--key-space-size=10000"}},
	{"range-linearizable", []int{64}, 2000, []string{"range", "a", "--consistency=l"}},
	{"range-serializable", []int{64}, 2000, []string{"range", "a", "--consistency=s"}},
	{"txn-put", []int{64}, 500, []string{"txn-put", "--txn-ops=4", "--key-size=16", "--val-size=128", "--key-space-size=10000"}},
	{"lease-keepalive", []int{64}, 500, []string{"lease-keepalive"}},
	{"watch-latency", []int{1}, 1000, []string{"watch-latency", "--put-rate=500"}},
}

// casesOfTool returns the tool's cases, all with three nodes.
func casesOfTool() (all []Case) {
	for _, one := range toolCases {
		for _, clients := range one.clients {
			all = append(all, Case{viaTool + one.name, 3, clients})
		}
	}
	return all
}

func toolOps() (all []string) {
	for _, one := range toolCases {
		all = append(all, viaTool+one.name)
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
		fmt.Sprint("--clients=", c.Clients), fmt.Sprint("--conns=", min(c.Clients, 64)),
	}
	total := 0
	for _, one := range toolCases {
		if viaTool+one.name != c.Op {
			continue
		}
		total = one.total * min(c.Clients, 64)
		args = append(args, one.args...)
		if one.name == "watch-latency" {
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
