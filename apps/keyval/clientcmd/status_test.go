package clientcmd

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// Diverged nodes are an error, not just a detail in the table.
func TestStatusOfADivergedNode(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set(api.HeaderNode, "n2")
		_, _ = io.WriteString(w, `{"node":{"id":"n2"},"diverged_from":["n0","n1"]}`)
	}))
	defer node.Close()
	c, err := client.New([]string{node.URL}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var out strings.Builder
	s := &session{Client: c, format: formatTable, stdout: bufio.NewWriter(&out)}
	err = s.status(t.Context(), []string{node.URL}, nil)
	if err == nil || !strings.Contains(err.Error(), "n2 from n0 and n1") {
		t.Errorf("got error %v, want that n2 differs from n0 and n1", err)
	}
	if err := s.stdout.Flush(); err != nil || !strings.Contains(out.String(), "n2") {
		t.Errorf("the table is %q, %v", out.String(), err)
	}
}

// The leader's warnings about other members are printed once, whichever node is asked.
func TestStatusPrintsTheLeadersWarnings(t *testing.T) {
	const silent, behind = "n1 has not answered for 1m0s", "n2 is behind by 1MiB"
	for id, own := range map[string]string{"n0": `"` + silent + `"`, "n3": ""} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set(api.HeaderNode, id)
			body := `{"node":{"id":"` + id + `"},"leader":{"id":"n0"},"usage":{"warnings":[` + own + `]}}`
			if r.URL.Path == "/cluster" {
				body = `{"warnings":["` + silent + `","` + behind + `"]}`
			}
			_, _ = io.WriteString(w, body)
		}))
		t.Cleanup(node.Close)
		c, err := client.New([]string{node.URL}, client.Options{})
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		s := &session{Client: c, format: formatTable, stdout: bufio.NewWriter(&out)}
		err = errors.Join(s.status(t.Context(), []string{node.URL}, nil), s.stdout.Flush())
		c.Close()
		if got := out.String(); err != nil || strings.Count(got, silent) != 1 || strings.Count(got, behind) != 1 {
			t.Errorf("the status of %s is %q, %v; want each warning once", id, got, err)
		}
	}
}

// A user who passes the Raft address gets a hint, however that port reacts to HTTP.
func TestOtherPort(t *testing.T) {
	for name, answer := range map[string]string{"hangs up": "", "speaks TLS": "\x15\x03\x01\x00\x02\x02\x16"} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			go func() {
				for {
					c, err := l.Accept()
					if err != nil {
						return
					}
					_, _ = c.Read(make([]byte, 4096)) // of the request
					_, _ = io.WriteString(c, answer)  // the client may have disconnected
					_ = c.Close()
				}
			}()
			at := "http://" + l.Addr().String()
			c, err := client.New([]string{at}, client.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			s := &session{Client: c, format: formatTable, stdout: bufio.NewWriter(io.Discard)}
			if err := s.status(t.Context(), []string{at}, nil); err == nil || !strings.Contains(err.Error(), "not its Raft address") {
				t.Errorf("got %v, want it to ask about the port", err)
			}
		})
	}
}
