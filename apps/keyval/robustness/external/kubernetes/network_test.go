//go:build long && linux

package kubernetes

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

const (
	nodes  = 3
	noNode = -1
)

// A network relays all connections between the nodes of a cluster, so that it can cut one off.
// Clients connect directly, and so still reach a node that is cut off.
type network struct {
	dir     string
	cut     atomic.Int64 // the node that is cut off, or noNode
	running sync.WaitGroup

	mu      sync.Mutex
	scanned time.Time      // when the last scan began
	dialers map[string]int // by the ports of a connection, in hexadecimal
}

// startRelayed starts a cluster whose nodes advertise the addresses of a network. Fleet runs them
// through a script, which adds these addresses and records the process ID and the arguments.
func startRelayed(t *testing.T) (*fleet.Cluster, *network) {
	t.Helper()
	n := &network{dir: harness.Dir(t)}
	n.heal()
	t.Cleanup(n.running.Wait)
	script := "#!/bin/sh\n"
	for i := range nodes {
		script += fmt.Sprintf(`case " $* " in *" -id node%d "*) echo $$ "$@" >'%s'; exec '%s' -haddr-adv %s -raddr-adv %s "$@" ;; esac`+"\n",
			i, n.record(i), program, n.listen(t, i, "-haddr"), n.listen(t, i, "-raddr"))
	}
	wrapper := filepath.Join(n.dir, "keyval")
	// A process forked by a parallel test would hold the file open for writing, and exec would fail.
	syscall.ForkLock.RLock()
	err := os.WriteFile(wrapper, []byte(script), 0o700)
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	c, err := fleet.StartCluster(t.Context(), fleet.Options{Program: wrapper, Nodes: nodes, Dir: n.dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c, n
}

// cutOff holds back all data between a node and the others. As in a network that drops packets, no
// connection is reset, and the data arrives late after heal.
func (n *network) cutOff(node int) { n.cut.Store(int64(node)) }

func (n *network) heal() { n.cut.Store(noNode) }

func (n *network) record(node int) string {
	return filepath.Join(n.dir, fmt.Sprintf("node%d.args", node))
}

// process returns the process ID of a node and the value of one of its flags. Both are empty while
// the node starts.
func (n *network) process(node int, flag string) (pid, value string) {
	record, _ := os.ReadFile(n.record(node))
	words := strings.Fields(string(record))
	i := slices.Index(words, flag)
	if i < 0 {
		return "", ""
	}
	return words[0], words[i+1]
}

// listen returns an address that leads to the one in a flag of a node.
func (n *network) listen(t *testing.T, node int, flag string) string {
	t.Helper()
	l, err := net.Listen("tcp", harness.Addr(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	n.running.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			n.running.Go(func() { n.relay(t.Context(), conn, node, flag) })
		}
	})
	return l.Addr().String()
}

func (n *network) relay(ctx context.Context, in net.Conn, to int, flag string) {
	defer in.Close()
	from := n.dialer(in)
	_, addr := n.process(to, flag)
	if from == noNode || addr == "" {
		return
	}
	out, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return
	}
	defer out.Close()
	passable := func() bool {
		for slices.Contains([]int{from, to}, int(n.cut.Load())) && ctx.Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		return ctx.Err() == nil
	}
	n.running.Go(func() { forward(in, out, passable) })
	forward(out, in, passable)
}

// forward copies src to dst and then closes dst. It calls passable, which may block, before it passes
// on data or the end of src.
func forward(dst io.WriteCloser, src io.Reader, passable func() bool) {
	defer dst.Close() //nolint:errcheck // the other direction may have closed it
	buf := make([]byte, 32<<10)
	for {
		size, err := src.Read(buf)
		if !passable() || err != nil {
			return
		}
		if _, err := dst.Write(buf[:size]); err != nil {
			return
		}
	}
}

// dialer returns the node that has the other end of conn, or noNode. Connections that wait share a scan.
// With one each, a busy machine falls behind until the nodes give up and dial again, and never recovers.
func (n *network) dialer(conn net.Conn) int {
	accepted := time.Now()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.scanned.After(accepted) {
		n.scanned = time.Now()
		n.dialers = n.scan()
	}
	if node, ok := n.dialers[fmt.Sprintf("%04X%04X", conn.RemoteAddr().(*net.TCPAddr).Port, conn.LocalAddr().(*net.TCPAddr).Port)]; ok {
		return node
	}
	return noNode
}

// scan returns the node of each connection. All come from the same IP address, so it looks for their
// sockets among the open files of the nodes.
func (n *network) scan() map[string]int {
	owners := map[string]int{}
	for node := range nodes {
		pid, _ := n.process(node, "-id")
		files, _ := filepath.Glob(filepath.Join("/proc", pid, "fd", "*")) // the pattern is valid
		for _, file := range files {
			if target, err := os.Readlink(file); err == nil {
				owners[target] = node
			}
		}
	}
	const local, remote, inode = 1, 2, 9 // columns in proc_net(5)
	port := func(column string) string { return column[strings.Index(column, ":")+1:] }
	dialers := map[string]int{}
	table, _ := os.ReadFile("/proc/net/tcp") // without it the cluster does not form
	for line := range strings.Lines(string(table)) {
		if row := strings.Fields(line); len(row) > inode {
			if node, ok := owners["socket:["+row[inode]+"]"]; ok {
				dialers[port(row[local])+port(row[remote])] = node
			}
		}
	}
	return dialers
}
