package authority

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/forkbikash/keyval/transport/nodecert"
)

// Nodes trust each other whatever step each has taken, also when a rotation is cut short at any step and
// any node begins another one.
func TestInterruptedRotationKeepsTrust(t *testing.T) {
	for done := range 3 { // steps that all have taken
		for more := range 2 { // nodes that have taken one more
			for begins := range 2 {
				t.Run(fmt.Sprintf("after step %d and %d nodes by node %d", done, more, begins), func(t *testing.T) {
					nodes := twoNodes(t)
					rotate(t, nodes, 0, done, more)
					rotate(t, nodes, begins, 3, 0)
					for _, n := range nodes {
						if all, err := n.authorities(); err != nil || len(all) != 2 {
							t.Errorf("%s trusts %d certificates, %v, want the authority and its bridge", n, len(all), err)
						}
					}
				})
			}
		}
	}
}

// The certificate of a node is public, so its old key must not fit the new one. A node that stops between
// the two files finds its key again.
func TestRotationReplacesKeys(t *testing.T) {
	nodes := twoNodes(t)
	f := nodes[1]
	before, err := os.ReadFile(f.Key())
	if err != nil {
		t.Fatal(err)
	}
	rotate(t, nodes, 0, 3, 0)
	after, err := os.ReadFile(f.Key())
	if err := errors.Join(err, f.write(nodeKey, before)); err != nil {
		t.Fatal(err)
	}
	if _, err := f.TLS(); err == nil {
		t.Fatal("the key from before the rotation fits the new certificate")
	}
	if err := errors.Join(f.write(nextKey, after), f.Repair()); err != nil {
		t.Fatal(err)
	}
	if _, err := f.TLS(); err != nil {
		t.Errorf("after the repair: %v", err)
	}
}

func twoNodes(t *testing.T) (nodes []Folder) {
	t.Helper()
	a, err := New()
	if err != nil {
		t.Fatal(err)
	}
	for i := range 2 {
		f := Folder(fmt.Sprintf("%s/node%d", t.TempDir(), i))
		if err := f.Keep(a); err != nil {
			t.Fatal(err)
		}
		if err := f.Issue(a, anyNode, nil); err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, f)
	}
	return nodes
}

var anyNode = nodecert.Node{ID: "node", Incarnation: 1}

// rotate starts a rotation at nodes[begins]. All nodes take the given number of steps, and
// nodes[:more] take one more.
func rotate(t *testing.T, nodes []Folder, begins, steps, more int) {
	t.Helper()
	now, err := nodes[begins].Authority()
	if err != nil {
		t.Fatal(err)
	}
	next, err := now.Successor()
	if err != nil {
		t.Fatal(err)
	}
	all, err := nodes[begins].Rotation(next)
	if err != nil {
		t.Fatal(err)
	}
	requests := make([]Request, len(nodes))
	for i, step := range all {
		for at, f := range nodes {
			if i > steps || i == steps && at >= more {
				return
			}
			handshake(t, nodes[begins], f)
			switch i {
			case 0:
				requests[at], err = f.Prepare(step.Authorities, anyNode, nil)
			case 1:
				if step.Certificate, err = next.IssueMember(requests[at], anyNode); err != nil {
					t.Fatal(err)
				}
				fallthrough
			default:
				err = f.KeepKey(step)
			}
			if err != nil {
				t.Fatal(err)
			}
			if need, err := f.Need(anyNode, nil); err != nil || need != NeedsNone {
				t.Fatalf("%s after step %d: got need %d and %v, want that its certificate will do", f, i, need, err)
			}
			if _, err := f.TLS(); err != nil {
				t.Fatalf("%s after step %d: %v", f, i, err)
			}
			for _, other := range nodes {
				handshake(t, f, other)
			}
		}
	}
}

// handshake checks that two nodes accept each other's certificates.
func handshake(t *testing.T, a, b Folder) {
	t.Helper()
	for _, way := range [][2]Folder{{a, b}, {b, a}} {
		trusted, err := way[0].authorities()
		if err != nil {
			t.Fatal(err)
		}
		chain, err := readChain(way[1])
		if err != nil {
			t.Fatal(err)
		}
		roots, between := x509.NewCertPool(), x509.NewCertPool()
		for _, cert := range trusted {
			roots.AddCert(cert)
		}
		for _, cert := range chain[1:] {
			between.AddCert(cert)
		}
		if _, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between}); err != nil {
			t.Fatalf("%s does not trust %s: %v", way[0], way[1], err)
		}
	}
}
