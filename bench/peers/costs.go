package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/forkbikash/keyval/bench/peers/internal/servers"
	"github.com/forkbikash/keyval/core/tick"
)

const (
	bulkKeys   = 200_000
	bulkBatch  = 100 // keys per transaction
	bulkPrefix = "k/"

	largeValues = 40 // of 1 MiB each
	commandRuns = 20

	// A client renews each lease after about a third of its TTL.
	leases, leaseTTL = 5000, 9 * time.Second

	// Each of textWriters writes its own copy of textFiles files, textVersions times.
	textWriters, textFiles, textVersions = 100, 350, 3
)

// costs measures memory and CPU time, on a single node. Each store is used through its
// own Go client and its own command.
type costs struct {
	Programs
	plan
	peer  string
	texts [][]byte
}

type costsCase struct {
	name    string
	measure costsFunc
}

type costsFunc func(costs, context.Context, *servers.Cluster, bulkClient) error

// child returns a case that runs in a process of its own, so that no earlier case affects its memory.
func child(call string) costsFunc {
	return func(c costs, ctx context.Context, node *servers.Cluster, _ bulkClient) error {
		self, err := os.Executable()
		if err != nil {
			return err
		}
		at := node.Nodes[0].HTTP
		if call == "embedded" {
			node.KillAll() // the child has its own
			at = node.Path(call)
		}
		cmd := exec.CommandContext(ctx, self, "-duration", c.duration.String(), bulkCommand, c.peer, at, call)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		return cmd.Run()
	}
}

func (p plan) measureCosts(ctx context.Context, programs Programs) error {
	texts, err := readTexts(ctx)
	if err != nil {
		return err
	}
	measures := slices.DeleteFunc([]costsCase{
		{"texts", costs.memory},
		{"txn", costs.transactions},
		{"bulk", costs.bulk},
		{"watchers", child("watchers")},
		{"leases", costs.renewals},
		{"embedded", child("embedded")},
	}, func(m costsCase) bool { return !p.which.MatchString(m.name) })
	if len(measures) == 0 {
		return errors.New("nothing to measure: see -run")
	}
	for round := range p.rounds {
		for _, peer := range []string{"etcd", "keyval"} {
			fmt.Fprintf(os.Stderr, "%s, round %d of %d\n", peer, round+1, p.rounds)
			c := costs{programs, p, peer, texts}
			for _, m := range measures {
				if err := c.onNewNode(ctx, m.measure); err != nil {
					return fmt.Errorf("%s: %s: %w", peer, m.name, err)
				}
			}
		}
	}
	return nil
}

// readTexts returns small source files of the Go toolchain. Like configuration files, they are text that people
// wrote, and too short to compress well.
func readTexts(ctx context.Context) (texts [][]byte, err error) {
	root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return nil, fmt.Errorf("go env GOROOT: %w", err)
	}
	source := os.DirFS(filepath.Join(string(bytes.TrimSpace(root)), "src"))
	err = fs.WalkDir(source, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(name) != ".go" || len(texts) == textFiles {
			return err
		}
		if text, err := fs.ReadFile(source, name); err == nil && len(text) <= 4<<10 {
			texts = append(texts, text)
		}
		return nil
	})
	return texts, err
}

// onNewNode calls measure with a node that was started with etcd's flags. Both stores then keep all versions.
func (c costs) onNewNode(ctx context.Context, measure costsFunc) (err error) {
	node := new(servers.Cluster)
	if node.Dir, err = os.MkdirTemp(c.dir, "keyval-costs-"); err != nil {
		return err
	}
	defer func() {
		node.KillAll()
		err = errors.Join(err, os.RemoveAll(node.Dir))
	}()
	command := []string{c.Etcd}
	if c.peer == "keyval" {
		command = []string{c.Keyval, "etcd"}
	}
	if err := node.Open(ctx, 1, command...); err != nil {
		return err
	}
	client, err := dialBulk(c.peer, node.Nodes[0].HTTP)
	if err != nil {
		return err
	}
	defer client.close()
	return measure(c, ctx, node, client)
}

func (c costs) report(what string, value float64, unit string) {
	fmt.Printf("BenchmarkCosts/what=%s/peer=%s\t1\t%.4g %s\n", what, c.peer, value, unit)
}

func (c costs) reportCPU(what string, d time.Duration) { c.report(what, us(d)/1000, "CPU-ms") }

// memory measures the node's peak memory while it stores small text files.
func (c costs) memory(ctx context.Context, node *servers.Cluster, client bulkClient) error {
	process := node.Nodes[0]
	unmapped := servers.TrackUnmapped(process.Process)
	err := concurrently(textWriters, func(w int) (err error) {
		for i := 0; i < textVersions*len(c.texts) && err == nil; i++ {
			value := fmt.Appendf(slices.Clip(c.texts[i%len(c.texts)]), "// %d\n", rand.Uint64())
			err = client.put(ctx, fmt.Sprintf("config/%03d/%03d", w, i%len(c.texts)), value)
		}
		return err
	})
	c.report("texts", float64(textWriters*textVersions*len(slices.Concat(c.texts...)))/1e6, "data-MB")
	c.report("texts", float64(unmapped())/1e6, "unmapped-MB")
	c.report("texts", float64(process.Memory())/1e6, "peak-MB")
	c.reportCPU("texts", process.CPU())
	return err
}

// transactions measures the node's CPU time for transactions that each put 1 MiB.
func (c costs) transactions(ctx context.Context, node *servers.Cluster, client bulkClient) error {
	text, noise := slices.Concat(c.texts...), rand.NewChaCha8([32]byte{})
	for _, kind := range []string{"random", "text"} {
		before := node.Nodes[0].CPU()
		for i := range largeValues {
			value := make([]byte, 1<<20)
			if kind == "random" {
				_, _ = noise.Read(value) // never fails
			} else {
				value = bytes.ToValidUTF8(bytes.Repeat(text, 1+2<<20/len(text))[i:][:1<<20], nil)
			}
			if err := client.txn(ctx, []string{fmt.Sprint(kind, i)}, value); err != nil {
				return err
			}
		}
		c.reportCPU("txn-"+kind, node.Nodes[0].CPU()-before)
	}
	return nil
}

// bulk measures the CPU time of clients and commands that read many small keys, or one.
func (c costs) bulk(ctx context.Context, node *servers.Cluster, client bulkClient) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if err := fillBulk(ctx, client, bulkKeys); err != nil {
		return err
	}
	for _, call := range []string{"watch", "list"} {
		if err := c.run(ctx, node, call, 1, self, bulkCommand, c.peer, node.Nodes[0].HTTP, call); err != nil {
			return err
		}
	}
	program := map[string]string{"etcd": c.Etcdctl, "keyval": c.Keyval}[c.peer]
	export := map[string][]string{"etcd": {"get", "--prefix", "--write-out=json"}, "keyval": {"export"}}[c.peer]
	if err := c.run(ctx, node, "export", 3, program, append(export, "--endpoints", node.Nodes[0].HTTP, bulkPrefix)...); err != nil {
		return err
	}
	if err := c.run(ctx, node, "get", commandRuns, program, "get", "--endpoints", node.Nodes[0].HTTP, bulkKey(0)); err != nil || c.peer == "etcd" {
		return err
	}
	if err := fillBulk(ctx, client, bulkKeys); err != nil {
		return err
	}
	return c.run(ctx, node, "history", 1, program, "history", "-endpoints", node.Nodes[0].HTTP, "-prefix", bulkPrefix)
}

// watchers measures the live memory of this process with a watcher for each key, which has seen a write.
func (c costs) watchers(ctx context.Context, what string, client bulkClient) error {
	revision, err := client.revision(ctx)
	if err != nil {
		return err
	}
	seen := make(chan error, keys)
	before := liveMemory()
	for i := range keys {
		go func() { seen <- client.watchKey(ctx, bulkKey(i), revision, func() { seen <- nil }) }()
		if i%200 == 0 { // paces the connections
			if _, err := client.revision(ctx); err != nil {
				return err
			}
		}
	}
	if err := fillBulk(ctx, client, keys); err != nil {
		return err
	}
	for range keys {
		if err := <-seen; err != nil {
			return err
		}
	}
	c.report(what, (liveMemory()-before)/1e6, "live-MB")
	return nil
}

// liveMemory returns the bytes that this process has in its heap and stacks after a garbage collection.
func liveMemory() float64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc + m.StackInuse)
}

// renewals measures the node's CPU time while one client keeps many leases alive.
func (c costs) renewals(ctx context.Context, node *servers.Cluster, client bulkClient) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	const granters = 50
	renewed := make([]func() bool, leases)
	err := concurrently(granters, func(i int) (err error) {
		for ; i < leases && err == nil; i += granters {
			// Programs take their leases at different times.
			tick.Sleep(ctx, rand.N(2*leaseTTL/3*granters/leases))
			renewed[i], err = client.lease(ctx, leaseTTL)
		}
		return err
	})
	if err != nil {
		return err
	}
	count := func() (n int) {
		for _, f := range renewed {
			if f() {
				n++
			}
		}
		return n
	}
	count()
	before, n := node.Nodes[0].CPU(), 0
	for range 2 * leaseTTL / 3 / time.Second {
		tick.Sleep(ctx, time.Second)
		n += count()
	}
	if n < leases {
		return fmt.Errorf("%d leases were renewed only %d times", leases, n)
	}
	c.report("renewal-node", us(node.Nodes[0].CPU()-before)/float64(n), "CPU-µs")
	return nil
}

func bulkKey(i int) string { return fmt.Sprintf("%s%014d", bulkPrefix, i) }

func fillBulk(ctx context.Context, client bulkClient, n int) error {
	keys := make([]string, bulkBatch)
	for from := 0; from < n; from += bulkBatch {
		for i := range keys {
			keys[i] = bulkKey(from + i)
		}
		if err := client.txn(ctx, keys, fmt.Appendf(nil, "%016x%016x", rand.Uint64(), rand.Uint64())); err != nil {
			return err
		}
	}
	return nil
}

// run reports the mean CPU time of a program, and that of the node meanwhile.
func (c costs) run(ctx context.Context, node *servers.Cluster, what string, runs time.Duration, program string, args ...string) error {
	var used time.Duration
	before := node.Nodes[0].CPU()
	for range runs {
		var stderr bytes.Buffer
		cmd := exec.CommandContext(ctx, program, args...)
		if cmd.Stderr = &stderr; cmd.Run() != nil {
			return fmt.Errorf("%s failed: %s", cmd, &stderr)
		}
		used += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	c.reportCPU(what, used/runs)
	c.reportCPU(what+"-node", (node.Nodes[0].CPU()-before)/runs)
	return nil
}
