package fleet

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// status is a node's own view.
type status struct {
	leader  string // the leader's ID in the node's API; empty for none
	leads   bool
	settled bool // for etcd: its cluster has agreed on a storage version
}

// askTimeout limits one request, unless a node's Access says otherwise.
const askTimeout = 5 * time.Second

func (n *Node) status(ctx context.Context) (status, error) {
	if n.Etcd {
		return n.etcdStatus(ctx)
	}
	kv, err := n.connect()
	if err != nil {
		return status{}, err
	}
	defer kv.Close()
	s, err := kv.Status(ctx, n.Endpoint())
	if s.Leader == nil {
		return status{}, err
	}
	return status{leader: s.Leader.ID, leads: s.Node.State == "leader"}, err
}

// voters returns the IDs of the voters that the node knows.
func (n *Node) voters(ctx context.Context) (ids []string, err error) {
	if n.Etcd {
		return n.etcdVoters(ctx)
	}
	kv, err := n.connect()
	if err != nil {
		return nil, err
	}
	defer kv.Close()
	list, err := kv.Members(ctx)
	for _, m := range list.Members {
		if m.Role == "voter" || m.Role == "leader" {
			ids = append(ids, m.ID)
		}
	}
	return ids, err
}

// connect returns a new client, which knows nothing of the cluster's past.
func (n *Node) connect() (*client.Client, error) {
	o := n.Access
	o.Timeout = cmp.Or(o.Timeout, askTimeout)
	return client.New([]string{n.Endpoint()}, o)
}

func (n *Node) etcdStatus(ctx context.Context) (status, error) {
	var s struct {
		Header struct {
			MemberID string `json:"member_id"`
		}
		Leader, Version, StorageVersion string
	}
	err := n.ask(ctx, http.MethodPost, "/v3/maintenance/status", "{}", &s)
	if s.Leader == "" || s.Leader == "0" {
		return status{}, err
	}
	// A new cluster of etcd serves clients before its members have agreed on a storage version. Before
	// 3.6 there is none.
	release := minorVersion(s.Version)
	settled := release == minorVersion(s.StorageVersion) || release == "3.4" || release == "3.5"
	return status{leader: s.Leader, leads: s.Leader == s.Header.MemberID, settled: settled}, err
}

// minorVersion returns 3.6 for 3.6.1.
func minorVersion(version string) string {
	return version[:max(0, strings.LastIndexByte(version, '.'))]
}

func (n *Node) etcdVoters(ctx context.Context) (ids []string, err error) {
	var list struct {
		Members []struct {
			Name      string
			IsLearner bool
		}
	}
	err = n.ask(ctx, http.MethodPost, "/v3/cluster/member/list", `{"linearizable":true}`, &list)
	for _, m := range list.Members {
		if !m.IsLearner {
			ids = append(ids, m.Name)
		}
	}
	return ids, err
}

// ask sends a request without credentials. It calls etcd's JSON gateway too, so that this package
// needs no gRPC.
func (n *Node) ask(ctx context.Context, method, path, request string, response any) error {
	r, err := http.NewRequestWithContext(ctx, method, n.Endpoint()+path, strings.NewReader(request))
	if err != nil {
		return err
	}
	r.Close = true
	transport := n.Access.Transport
	if transport == nil {
		trust := n.Access.TLS.Clone()
		if token, err := pinned.Parse(n.Access.Token); err == nil && trust == nil && token.Authority != "" {
			trust = token.TLS() // as in the client, a token names the cluster's own CA
		}
		transport = &http.Transport{TLSClientConfig: trust}
	}
	resp, err := (&http.Client{Transport: transport, Timeout: cmp.Or(n.Access.Timeout, askTimeout)}).Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", r.URL, resp.Status, body)
	}
	return json.Unmarshal(body, response)
}
