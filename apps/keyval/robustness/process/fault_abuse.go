//go:build linux

package process

import (
	"bytes"
	"context"
	crand "crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/core/tick"
)

// maxMemory is the memory, in bytes, that a node may use under load from untrusted
// clients. The node holds a few thousand keys.
const maxMemory = 1 << 30

// abuse runs [untrustedClients] against the ports of a node.
func (inj *injector) abuse(ctx context.Context) {
	if !inj.c.opts.UntrustedLock.TryLock() {
		return
	}
	defer inj.c.opts.UntrustedLock.Unlock()
	n := inj.c.nodes[inj.rand.IntN(len(inj.c.nodes))]
	from := inj.c.now()
	ctx, cancel := context.WithTimeout(ctx, inj.between(7*time.Second, 12*time.Second))
	defer cancel()
	stopClients, err := inj.c.startUntrusted(untrustedClients{HTTP: n.HTTP, Raft: n.Raft, Crowd: inj.c.maxUntrusted})
	if err != nil {
		inj.c.must(err)
		return
	}
	memory, peakFiles := 0, 0
	for tick.Sleep(ctx, 250*time.Millisecond) {
		memory, peakFiles = max(memory, n.memory()), max(peakFiles, n.openFiles())
	}
	stopClients()
	if memory > maxMemory {
		inj.c.fail("%s took %d MiB of memory for untrusted clients", n.ID, memory>>20)
	}
	inj.c.record("abuse", n.ID, from, fmt.Sprintf("%d open files, %d MiB of memory", peakFiles, memory>>20))
}

// startUntrusted runs the untrusted clients in a separate process. In this one, they would
// starve the workload and the proxies of CPU time.
func (c *Cluster) startUntrusted(u untrustedClients) (stopClients func(), err error) {
	order, err := json.Marshal(u)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	var place *namespace
	if c.router != nil {
		place = c.router.inside
	}
	cmd := place.command(self)
	cmd.Env, cmd.Stderr = append(os.Environ(), untrustedEnv+"="+string(order)), os.Stderr
	cmd.SysProcAttr = &unix.SysProcAttr{Pdeathsig: unix.SIGKILL}
	ended, err := fleet.Launch(cmd)
	return func() {
		_ = cmd.Process.Kill() // they never exit by themselves
		<-ended                //nolint:errcheck // it was killed
	}, err
}

// defaultUntrusted is the default number of connections that untrusted clients hold open
// at once.
const defaultUntrusted = 10_000

// connectionBudget returns how many connections the open file limit allows. Each process
// holds one end of a connection and inherits its limit from this one.
func connectionBudget() int {
	const wanted = 1 << 17
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return 100
	}
	if limit.Max < wanted && unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: wanted, Max: wanted}) == nil { // as root
		limit.Max = wanted
	}
	return int(min(limit.Max/2, wanted))
}

// openFiles returns the number of files that the node has open, including connections.
func (n *node) openFiles() int {
	all, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.Current().PID())) // it may have ended
	return len(all)
}

// memory returns the node's resident memory in bytes, or 0 if it is not running.
func (n *node) memory() int {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", n.Current().PID()))
	fields := strings.Fields(string(b))
	if err != nil || len(fields) < 2 {
		return 0
	}
	pages, _ := strconv.Atoi(fields[1]) // the kernel wrote it
	return pages * os.Getpagesize()
}

// untrustedClients stress a node with many idle connections, random bytes, endless
// requests, unread responses, and more work than it can handle.
type untrustedClients struct {
	HTTP, Raft string // where the node listens
	Crowd      int    // the number of idle connections
}

// untrustedEnv is the environment variable that configures the untrusted clients of a
// child process.
const untrustedEnv = "KEYVAL_STRANGERS"

// MaybeRunUntrustedClients must be called first by any program that calls [Run], because Run
// re-executes the program to run untrusted clients in a separate process. In that process,
// MaybeRunUntrustedClients runs until it is killed. Otherwise it does nothing.
func MaybeRunUntrustedClients() {
	order := os.Getenv(untrustedEnv)
	if order == "" {
		return
	}
	var u untrustedClients
	if err := json.Unmarshal([]byte(order), &u); err != nil {
		panic(fmt.Sprintf("%s=%s: %v", untrustedEnv, order, err))
	}
	u.start()
	select {}
}

// rampUp is how long the idle clients may take to connect. The other clients start later,
// because they would leave them little CPU time.
const rampUp = 5 * time.Second

// start starts the untrusted clients. They never stop.
func (u untrustedClients) start() {
	send := func(count int, at string, do func(net.Conn) error) {
		every := time.Duration(count) * 100 * time.Microsecond // 10,000 a second
		for range count {
			go redial(at, every, do)
		}
	}
	late, cancel := context.WithTimeout(context.Background(), rampUp)
	defer cancel()
	here := make(chan struct{})
	send(u.Crowd, u.HTTP, func(c net.Conn) error {
		select {
		case here <- struct{}{}:
		case <-late.Done():
		}
		return idle(c)
	})
	for range u.Crowd {
		select {
		case <-here:
		case <-late.Done():
		}
	}
	send(u.Crowd/10, u.Raft, idle)
	send(8, u.HTTP, makeNoise)
	send(8, u.Raft, makeNoise)
	send(50, u.HTTP, trickle)
	send(8, u.HTTP, sendForever)
	send(50, u.HTTP, neverRead)
	send(50, u.HTTP, compete)
}

// redial connects and calls do in an endless loop.
func redial(at string, every time.Duration, do func(net.Conn) error) {
	for {
		time.Sleep(rand.N(2 * every))
		conn, err := net.DialTimeout("tcp", at, 2*time.Second)
		if err != nil {
			continue // the node is down or at its limit
		}
		_ = do(conn)     // the node may close the connection
		_ = conn.Close() // nothing is lost
	}
}

// idle holds a connection open without sending anything.
func idle(c net.Conn) error {
	var err error
	for answer := make([]byte, 1); err == nil; { // a small buffer: there are thousands of these
		_, err = c.Read(answer)
	}
	return err
}

// makeNoise sends random bytes.
func makeNoise(c net.Conn) error {
	_, err := io.CopyN(c, crand.Reader, 1<<16)
	return err
}

// trickle sends a request a byte at a time.
func trickle(c net.Conn) error {
	for _, b := range []byte("PUT /key/slow HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n") {
		if _, err := c.Write([]byte{b}); err != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
	return idle(c)
}

// sendForever sends an endless value.
func sendForever(c net.Conn) error {
	_, err := io.WriteString(c, "PUT /key/endless HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n")
	chunk := fmt.Appendf(nil, "10000\r\n%s\r\n", bytes.Repeat([]byte("x"), 1<<16))
	for err == nil {
		_, err = c.Write(chunk)
	}
	return err
}

// neverRead keeps requesting all keys and never reads a response.
func neverRead(c net.Conn) error {
	var err error
	for err == nil {
		_, err = io.WriteString(c, "GET /keys HTTP/1.1\r\nHost: localhost\r\n\r\n")
	}
	return err
}

// compete keeps the node as busy as possible with writes that go through the log but whose
// condition always fails.
func compete(c net.Conn) error {
	answers := make([]byte, 4096)
	for {
		_, err := io.WriteString(c, "PUT /key/never HTTP/1.1\r\nHost: localhost\r\nIf-Match: \"1\"\r\nContent-Length: 1\r\n\r\nx")
		if err == nil {
			_, err = c.Read(answers)
		}
		if err != nil {
			return err
		}
	}
}
