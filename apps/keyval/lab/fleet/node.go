package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"sync"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// A Node is a member's directory and addresses, and the process that last ran on them.
type Node struct {
	ID, Dir    string
	HTTP, Raft string // where it listens for clients and for other nodes, as HOST:PORT
	// The other nodes reach it at these addresses instead, unless they are empty.
	AdvertisedHTTP, AdvertisedRaft string

	Etcd   bool           // it takes etcd's flags and is asked through etcd's API, so it may be etcd
	HTTPS  bool           // its URLs have that scheme; the caller adds the flags for certificates
	Access client.Options // for the requests that ask for its state

	Command  []string // what Start runs
	*Process          // nil before the first start
	starting sync.Mutex
}

// URL returns the URL of one of the node's addresses.
func (n *Node) URL(addr string) string {
	if n.HTTPS {
		return "https://" + addr
	}
	return "http://" + addr
}

// Endpoint returns the URL at which clients reach the node.
func (n *Node) Endpoint() string { return n.URL(n.HTTP) }

// Args returns the arguments for the node's ID, addresses and directory, with more flags.
func (n *Node) Args(flags ...string) []string {
	if n.Etcd {
		return append([]string{
			"--name", n.ID, "--data-dir", n.Dir,
			"--listen-client-urls", n.URL(n.HTTP), "--advertise-client-urls", n.URL(cmp.Or(n.AdvertisedHTTP, n.HTTP)),
			"--listen-peer-urls", n.URL(n.Raft), "--initial-advertise-peer-urls", n.peerURL(),
		}, flags...)
	}
	var args []string
	for _, flag := range [][]string{
		{"-id", n.ID}, {"-haddr", n.HTTP}, {"-haddr-adv", n.AdvertisedHTTP}, {"-raddr", n.Raft}, {"-raddr-adv", n.AdvertisedRaft},
	} {
		if flag[1] != "" {
			args = append(args, flag...)
		}
	}
	return slices.Concat(args, flags, []string{n.Dir})
}

func (n *Node) peerURL() string { return n.URL(cmp.Or(n.AdvertisedRaft, n.Raft)) }

// Log returns the name of the file for the node's output, beside its directory.
func (n *Node) Log() string { return n.Dir + ".log" }

// Start runs the node's command, and does not wait.
func (n *Node) Start() error { return n.StartCommand(n.Log(), command(n.Command[0], n.Command[1:]...)) }

// StartCommand is like [Node.Start], for another log and command.
func (n *Node) StartCommand(log string, cmd *exec.Cmd) error {
	n.starting.Lock()
	defer n.starting.Unlock()
	p, err := StartCommand(log, cmd)
	if err == nil {
		n.Process = p
	}
	return err
}

// Current returns the node's process, also while another goroutine starts it.
func (n *Node) Current() *Process {
	n.starting.Lock()
	defer n.starting.Unlock()
	return n.Process
}

// Ready returns an error unless the node knows a leader and has caught up with it. With keyval's flags,
// that is the verdict of /readyz, which needs no credentials.
func (n *Node) Ready(ctx context.Context) error {
	if !n.Etcd {
		return n.ask(ctx, http.MethodGet, "/readyz", "", new(api.Readiness))
	}
	s, err := n.etcdStatus(ctx)
	switch {
	case err != nil:
		return err
	case s.leader == "":
		return fmt.Errorf("%s knows no leader", n.ID)
	case !s.settled:
		return fmt.Errorf("%s has not caught up", n.ID)
	}
	return nil
}

// KnowsVoters returns an error unless the node lists all of the given ones as voters.
func (n *Node) KnowsVoters(ctx context.Context, nodes ...*Node) error {
	voters, err := n.voters(ctx)
	if err != nil {
		return err
	}
	for _, want := range nodes {
		if !slices.Contains(voters, want.ID) {
			err = errors.Join(err, fmt.Errorf("%s does not know %s as a voter", n.ID, want.ID))
		}
	}
	return err
}
