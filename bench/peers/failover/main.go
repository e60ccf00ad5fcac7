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
)

func main() {
	var p plan
	keyval := flag.String("keyval", "../../bin/keyval", "`path` of the keyval program")
	flags := flag.String("keyval-flags", "", "more `flags` for keyval, separated by spaces")
	etcd := flag.String("etcd", "etcd", "`path` of the etcd program")
	flag.IntVar(&p.rounds, "rounds", 3, "number of rounds")
	flag.IntVar(&p.faults, "faults", 3, "number of crashes or freezes in a turn")
	flag.Float64Var(&p.gigabytes, "gb", 0, "fill each cluster with this many `gigabytes` first")
	flag.StringVar(&p.dir, "dir", "", "where the clusters keep their data (default: the temporary directory)")
	flag.StringVar(&p.only, "run", "", "run only the turns that match this regular `expression`, such as crash/nodes=3.*keyval")
	flag.Parse()
	p.stores = []store{
		{"etcd", []string{*etcd}},
		{"keyval", slices.Concat([]string{*keyval, "-log-store=wal"}, strings.Fields(*flags), []string{"etcd"})},
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := p.run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "failover:", err)
		os.Exit(1)
	}
}

// A store is a program that takes etcd's flags.
type store struct {
	name    string
	command []string
}

// withSyncDelay returns s with slower syncs. strace runs beside the store, which thus gets the signals,
// and stops it for no other system call.
func (s store) withSyncDelay(delay time.Duration) store {
	if delay > 0 {
		inject := fmt.Sprintf("inject=fsync,fdatasync:delay_enter=%dus", delay.Microseconds())
		strace := []string{"strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", os.DevNull, "-e", "trace=fsync,fdatasync", "-e", inject}
		s.command = slices.Concat(strace, s.command)
	}
	return s
}

// plan describes what to measure.
type plan struct {
	stores         []store
	rounds, faults int
	gigabytes      float64
	dir, only      string
}

// run measures each scenario on each store, in alternating rounds.
func (p plan) run(ctx context.Context) error {
	only, err := regexp.Compile(p.only)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	if p.rounds < 1 || p.faults < 1 || p.gigabytes < 0 {
		return errors.New("-rounds and -faults must be positive, and -gb must not be negative")
	}
	measured := false
	for round := range p.rounds {
		for _, sc := range scenarios {
			for _, s := range p.stores {
				name := fmt.Sprintf("fault=%s/nodes=%d/GB=%g/store=%s", sc.name, sc.nodes, p.gigabytes, s.name)
				if !only.MatchString(name) {
					continue
				}
				fmt.Fprintf(os.Stderr, "%s, round %d of %d\n", name, round+1, p.rounds)
				effects, err := p.turn(ctx, sc, s)
				if err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
				report(name, effects)
				measured = true
			}
		}
	}
	if !measured {
		return errors.New("nothing to measure: see -run")
	}
	return nil
}

// turn starts a new cluster, and returns the effect of each fault on it.
func (p plan) turn(ctx context.Context, sc scenario, s store) (effects []effect, err error) {
	c := &cluster{store: s.withSyncDelay(sc.syncDelay)}
	defer func() { err = errors.Join(err, c.close()) }()
	if err := c.open(ctx, p.dir, sc.nodes); err != nil {
		return nil, err
	}
	if err := c.fill(ctx, int64(p.gigabytes*1e9)); err != nil {
		return nil, fmt.Errorf("fill: %w", err)
	}
	w := startWriter(ctx, c.client)
	outages, err := sc.run(ctx, c, w, p.faults)
	calls := w.stop()
	if err != nil {
		return nil, err
	}
	return effectsOf(outages, calls), verify(ctx, c.client, calls)
}

func report(name string, effects []effect) {
	var gaps []time.Duration
	failed, atSurvivors := 0, 0
	for _, e := range effects {
		fmt.Fprintf(os.Stderr, "\tgap of %d ms", e.gap.Milliseconds())
		for why, count := range e.failures {
			fmt.Fprintf(os.Stderr, "; %d failed with %q", count, why)
			failed += count
		}
		fmt.Fprintf(os.Stderr, "; %d failed at surviving members\n", e.atSurvivors)
		atSurvivors += e.atSurvivors
		gaps = append(gaps, e.gap)
	}
	slices.Sort(gaps)
	n := len(gaps)
	median := (gaps[(n-1)/2] + gaps[n/2]) / 2
	fmt.Printf("BenchmarkFailover/%s\t%d\t%d gap-ms\t%d longest-gap-ms\t%.1f failed-calls\t%.1f failed-at-survivors\n",
		name, n, median.Milliseconds(), gaps[n-1].Milliseconds(), float64(failed)/float64(n), float64(atSurvivors)/float64(n))
}
