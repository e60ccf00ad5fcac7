package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/load"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	programs, p := Programs{}, plan{}
	flag.StringVar(&programs.Keyval, "keyval", "../../bin/keyval", "`path` of the keyval program")
	flag.StringVar(&programs.Etcd, "etcd", "etcd", "`path` of the etcd program")
	flag.StringVar(&programs.Etcdctl, "etcdctl", "etcdctl", "`path` of the etcdctl program")
	flag.StringVar(&programs.NATS, "nats", "nats-server", "`path` of the NATS server")
	flag.StringVar(&p.tool, "etcd-benchmark", "benchmark", "`path` of etcd's benchmark tool")
	flag.IntVar(&p.rounds, "rounds", 3, "number of rounds")
	flag.DurationVar(&p.duration, "duration", 2*time.Second, "how long each case is measured in a turn")
	flag.StringVar(&p.dir, "dir", "", "where the clusters keep their data (default: the temporary directory)")
	which := flag.String("run", "", "run only the cases that match this regular `expression`, such as op=write, or embedded with -costs")
	names := flag.String("peers", "", "run only these peers, such as keyval,etcd")
	millions := flag.Int("millions", 0, "instead of the cases, measure one keyval node with this many `keys`")
	costs := flag.Bool("costs", false, "instead of the cases, measure the memory and CPU time of one node and its clients")
	flag.Parse()
	var err error
	p.which, err = regexp.Compile(*which)
	switch {
	case err != nil:
	case flag.Arg(0) == bulkCommand:
		err = p.runBulk(ctx, flag.Arg(1), flag.Arg(2), flag.Arg(3))
	case *costs:
		err = p.measureCosts(ctx, programs)
	case *millions > 0:
		err = p.measureMillions(ctx, programs.Keyval, *millions)
	default:
		err = p.run(ctx, table(programs), *names)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

// plan describes what to measure.
type plan struct {
	which    *regexp.Regexp // selects the cases
	peers    []Peer
	cases    []Case
	rounds   int
	duration time.Duration
	dir      string
	tool     string
}

// choose selects the peers and the cases. An empty filter selects all.
func (p *plan) choose(peers []Peer, names string) error {
	p.cases = slices.DeleteFunc(cases(), func(c Case) bool { return !p.which.MatchString(c.String()) })
	p.peers = peers
	if names != "" {
		wanted := strings.Split(names, ",")
		p.peers = slices.DeleteFunc(p.peers, func(p Peer) bool { return !slices.Contains(wanted, p.Name) })
	}
	if len(p.cases) == 0 || len(p.peers) == 0 {
		return errors.New("nothing to measure: see -run and -peers")
	}
	return nil
}

// run runs the named peers in alternating rounds.
func (p plan) run(ctx context.Context, peers []Peer, names string) error {
	if err := p.choose(peers, names); err != nil {
		return err
	}
	for round := range p.rounds {
		for _, peer := range p.peers {
			if !slices.ContainsFunc(p.cases, peer.has) {
				continue
			}
			fmt.Fprintf(os.Stderr, "%s, round %d of %d\n", peer.Name, round+1, p.rounds)
			if err := p.turn(ctx, peer); err != nil {
				return fmt.Errorf("%s: %w", peer.Name, err)
			}
		}
	}
	return nil
}

// turn starts a new cluster of a peer, measures the cases and stops it.
func (p plan) turn(ctx context.Context, peer Peer) (err error) {
	dir, err := os.MkdirTemp(p.dir, "keyval-peers-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c, err := peer.Start(ctx, dir, nodes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := fill(ctx, c); err != nil {
		return err
	}
	for _, one := range p.cases {
		if !peer.has(one) {
			continue
		}
		var m Measurement
		if one.isTool() {
			m, err = one.measureTool(ctx, c, p.tool)
		} else {
			m, err = one.measure(ctx, c, p.duration)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", one, err)
		}
		fmt.Printf("BenchmarkPeers/%s/peer=%s\t%d\t%s\n", one, peer.Name, m.Reads.Count+m.Writes.Count, m.metrics())
	}
	return nil
}

// fill writes the keys, which also warms the cluster up.
func fill(ctx context.Context, c Cluster) (err error) {
	conns, err := c.Connect(64, Use{})
	if err != nil {
		return err
	}
	defer func() {
		for _, conn := range conns {
			err = errors.Join(err, conn.Close())
		}
	}()
	return load.Fill(ctx, conns, Case{}.work(time.Second), nil)
}
