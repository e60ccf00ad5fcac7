package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "kubernetes:", err)
		os.Exit(1)
	}
}

// A benchmark measures one turn of a store.
type benchmark interface {
	// register defines the benchmark's flags, and may change the defaults in p.
	register(f *flag.FlagSet, p *plan)
	measure(ctx context.Context, s store) ([]result, error)
}

// A plan holds the flags that all benchmarks have.
type plan struct {
	keyval, etcd, dir string
	stores, tls       string
	rounds            int
}

func run(ctx context.Context, args []string, out io.Writer) error {
	benchmarks := map[string]benchmark{
		"control-plane": new(controlPlaneBenchmark),
		"pods":          new(podsBenchmark),
		"flood":         floodBenchmark{},
	}
	if len(args) == 0 || benchmarks[args[0]] == nil {
		return errors.New("usage: kubernetes control-plane|pods|flood [flags]")
	}
	b, f := benchmarks[args[0]], flag.NewFlagSet(args[0], flag.ContinueOnError)
	p := plan{stores: "etcd,keyval", tls: "off", rounds: 3}
	b.register(f, &p)
	f.StringVar(&p.keyval, "keyval", "../../bin/keyval", "`path` of the keyval program")
	f.StringVar(&p.etcd, "etcd", "etcd", "`path` of the etcd program")
	f.StringVar(&p.dir, "dir", "", "where the clusters keep their data (default: the temporary directory)")
	f.StringVar(&p.stores, "stores", p.stores, "etcd, keyval, or both; ratios are relative to the first")
	f.StringVar(&p.tls, "tls", p.tls, "mutual TLS for clients and members: off, on, or off,on")
	f.IntVar(&p.rounds, "rounds", p.rounds, "number of turns per store")
	if err := f.Parse(args[1:]); err != nil {
		return err
	}
	if f.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	if err := requirePositive(f); err != nil {
		return err
	}
	return p.run(ctx, b, out)
}

// requirePositive rejects numbers and durations that are negative, or zero where the
// default is not.
func requirePositive(f *flag.FlagSet) (err error) {
	f.Visit(func(one *flag.Flag) {
		var n int64
		switch v := one.Value.(flag.Getter).Get().(type) {
		case int:
			n = int64(v)
		case time.Duration:
			n = int64(v)
		default:
			return
		}
		if n < 0 || n == 0 && one.DefValue != "0" {
			err = fmt.Errorf("-%s must be positive", one.Name)
		}
	})
	return err
}

// turns returns the stores of one round, in order.
func (p plan) turns() (all []store, err error) {
	commands := map[string][]string{
		"etcd":   {p.etcd},
		"keyval": {p.keyval, "-log-store=wal", "etcd"},
	}
	for tls := range strings.SplitSeq(p.tls, ",") {
		if tls != "off" && tls != "on" {
			return nil, fmt.Errorf("-tls is %q: want off, on, or off,on", p.tls)
		}
		for name := range strings.SplitSeq(p.stores, ",") {
			if commands[name] == nil {
				return nil, fmt.Errorf("unknown store %q: want etcd or keyval", name)
			}
			all = append(all, store{name: name, command: commands[name], tls: tls == "on", parent: p.dir})
		}
	}
	return all, nil
}

func (p plan) run(ctx context.Context, b benchmark, out io.Writer) error {
	turns, err := p.turns()
	if err != nil {
		return err
	}
	var r report
	for round := range p.rounds {
		for _, s := range turns {
			fmt.Fprintf(os.Stderr, "%s, turn %d of %d\n", s, round+1, p.rounds)
			results, err := b.measure(ctx, s)
			if err = errors.Join(err, ctx.Err()); err != nil {
				return fmt.Errorf("%s: %w", s, err)
			}
			for _, one := range results {
				if _, err := fmt.Fprintln(out, r.add(s, one)); err != nil {
					return err
				}
			}
		}
	}
	return r.print(out)
}
