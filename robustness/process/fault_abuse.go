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

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

// mostMemory is what a node may take while untrusted clients do their worst, in bytes. It
// has a few thousand keys.
const mostMemory = 1 << 30

// abuse has [untrustedClients] at the ports of a node.
func (s *storm) abuse(ctx context.Context) {
	if !s.c.opts.Strangers.TryLock() {
		return
	}
	defer s.c.opts.Strangers.Unlock()
	n := s.c.nodes[s.rand.IntN(len(s.c.nodes))]
	from := s.c.now()
	ctx, cancel := context.WithTimeout(ctx, s.between(7*time.Second, 12*time.Second))
	defer cancel()
	leave, err := s.c.invite(untrustedClients{HTTP: n.http, Raft: s.c.address(raftPort, n.number), Crowd: s.c.crowd})
	if err != nil {
		s.c.must(err)
		return
	}
	memory, most := 0, 0
	for wait(ctx, 250*time.Millisecond) {
		memory, most = max(memory, n.memory()), max(most, n.openFiles())
	}
	leave()
	if memory > mostMemory {
		s.c.fail("%s took %d MiB of memory for untrusted clients", n.id, memory>>20)
	}
	s.c.record("abuse", n.id, from, fmt.Sprintf("%d open files, %d MiB of memory", most, memory>>20))
}

// invite starts a process that has untrusted clients in it, for they would take the
// processor from the clients and the network of this one.
func (c *Cluster) invite(u untrustedClients) (leave func(), err error) {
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
		_ = cmd.Process.Kill() // they never leave by themselves
		<-ended                //nolint:errcheck // it was killed
	}, err
}

// mostCrowd is how many connections untrusted clients hold open at once, unless Options
// says otherwise.
const mostCrowd = 10_000

// gather says for how many there is room: a process has one end of each, and inherits what
// may be open from this one.
func gather() int {
	const wanted = 1 << 17
	var most unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &most); err != nil {
		return 100
	}
	if most.Max < wanted && unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: wanted, Max: wanted}) == nil { // as root
		most.Max = wanted
	}
	return int(min(most.Max/2, wanted)) //nolint:gosec // it fits
}

// openFiles is how many the node's process has, connections among them.
func (n *node) openFiles() int {
	all, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.pid())) // it may have ended
	return len(all)
}

// memory is what the node's process has in memory, in bytes; 0 if it does not run.
func (n *node) memory() int {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", n.pid()))
	fields := strings.Fields(string(b))
	if err != nil || len(fields) < 2 {
		return 0
	}
	pages, _ := strconv.Atoi(fields[1]) // the kernel wrote it
	return pages * os.Getpagesize()
}

// untrustedClients do their worst to a node: a crowd of connections, noise, requests that
// never end, answers that nobody reads, and more work than it can do.
type untrustedClients struct {
	HTTP, Raft string // where the node listens
	Crowd      int    // how many hold a connection and say nothing
}

// untrustedEnv says what untrusted clients there are in a process that has nothing else.
const untrustedEnv = "KEYVAL_STRANGERS"

// BeStrangers is what a program does first that calls [Run], which starts the program
// again to have untrusted clients in a process of their own: there it goes on until it is
// killed. Elsewhere it does nothing.
func BeStrangers() {
	order := os.Getenv(untrustedEnv)
	if order == "" {
		return
	}
	var u untrustedClients
	if err := json.Unmarshal([]byte(order), &u); err != nil {
		panic(fmt.Sprintf("%s=%s: %v", untrustedEnv, order, err))
	}
	u.come()
	select {}
}

// gathering is how long the crowd may take to come. The others leave it little of the
// processor, so they come later.
const gathering = 5 * time.Second

// come starts untrusted clients who never go.
func (u untrustedClients) come() {
	send := func(count int, at string, do func(net.Conn) error) {
		every := time.Duration(count) * 100 * time.Microsecond // 10,000 a second
		for range count {
			go visit(at, every, do)
		}
	}
	late, cancel := context.WithTimeout(context.Background(), gathering)
	defer cancel()
	here := make(chan struct{})
	send(u.Crowd, u.HTTP, func(c net.Conn) error {
		select {
		case here <- struct{}{}:
		case <-late.Done():
		}
		return linger(c)
	})
	for range u.Crowd {
		select {
		case <-here:
		case <-late.Done():
		}
	}
	send(u.Crowd/10, u.Raft, linger)
	send(8, u.HTTP, makeNoise)
	send(8, u.Raft, makeNoise)
	send(50, u.HTTP, trickle)
	send(8, u.HTTP, sendForever)
	send(50, u.HTTP, neverRead)
	send(50, u.HTTP, compete)
}

// visit connects again and again.
func visit(at string, every time.Duration, do func(net.Conn) error) {
	for {
		time.Sleep(rand.N(2 * every))
		conn, err := net.DialTimeout("tcp", at, 2*time.Second)
		if err != nil {
			continue // it is down, or full
		}
		_ = do(conn)     // the node may hang up on it
		_ = conn.Close() // nothing is lost
	}
}

// linger says nothing.
func linger(c net.Conn) error {
	var err error
	for answer := make([]byte, 1); err == nil; { // thousands do so
		_, err = c.Read(answer)
	}
	return err
}

// makeNoise sends any bytes.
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
	return linger(c)
}

// sendForever sends a value that has no end.
func sendForever(c net.Conn) error {
	_, err := io.WriteString(c, "PUT /key/endless HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n")
	chunk := fmt.Appendf(nil, "10000\r\n%s\r\n", bytes.Repeat([]byte("x"), 1<<16))
	for err == nil {
		_, err = c.Write(chunk)
	}
	return err
}

// neverRead asks for everything, and takes no answer.
func neverRead(c net.Conn) error {
	var err error
	for err == nil {
		_, err = io.WriteString(c, "GET /keys HTTP/1.1\r\nHost: localhost\r\n\r\n")
	}
	return err
}

// compete has the node do as much as it can: each write goes through the log, and its
// condition is never met.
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
