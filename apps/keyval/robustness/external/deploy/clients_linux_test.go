//go:build long

package deploy

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
)

// dial connects to a pod by its name, or to any ready pod by a service's name.
func (c *cluster) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	to := slices.DeleteFunc(c.running(), func(p *pod) bool {
		return host != c.hostOf(p) && (p.ready.Load() == nil || p.leaving.Load())
	})
	if i := slices.IndexFunc(to, func(p *pod) bool { return host == c.hostOf(p) }); i >= 0 {
		to, host = to[i:i+1], c.m.set.Spec.ServiceName
	}
	if len(to) == 0 {
		return nil, fmt.Errorf("no pod behind %s", addr)
	}
	p := to[rand.IntN(len(to))]
	for _, s := range c.m.services {
		for _, from := range s.Spec.Ports {
			for _, at := range p.container().Ports {
				if s.Name == host && fmt.Sprint(from.Port) == port && from.TargetPort.StrVal == at.Name {
					d := &net.Dialer{Timeout: 2 * time.Second, Control: c.net.control}
					return d.DialContext(ctx, "tcp4", net.JoinHostPort(p.ip.String(), fmt.Sprint(at.ContainerPort)))
				}
			}
		}
	}
	return nil, fmt.Errorf("no service has %s", addr)
}

// hostOf returns the name that the StatefulSet's service gives a pod.
func (c *cluster) hostOf(p *pod) string {
	return p.name + "." + c.m.set.Spec.ServiceName + "." + namespace + ".svc"
}

// service is where clients find the nodes.
const service = "keyval"

// ask sends a request to a host.
func (c *cluster) ask(method, host, path, body string) (string, error) {
	r, err := http.NewRequest(method, c.scheme+"://"+host+":11000"+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	if c.token != "" {
		r.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := c.http.Do(r)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	answer, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, answer)
	}
	return string(answer), err
}

// members waits until exactly the pods are voters, and returns the cluster's ID.
func (c *cluster) members() string {
	c.t.Helper()
	var want []string
	for _, p := range c.running() {
		want = append(want, p.name)
	}
	for begun := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		answer, err := c.ask(http.MethodGet, service, "/cluster", "")
		var got struct {
			ID      string `json:"cluster_id"`
			Members []struct{ ID, Role string }
		}
		if err == nil {
			err = json.Unmarshal([]byte(answer), &got)
		}
		voters := map[string]bool{}
		for _, m := range got.Members {
			voters[m.ID] = m.Role != "nonvoter"
		}
		if err == nil && slices.Equal(slices.Sorted(maps.Keys(voters)), want) && !slices.Contains(slices.Collect(maps.Values(voters)), false) {
			return got.ID
		}
		if time.Since(begun) > patience {
			c.t.Fatalf("the members are not %q: %s, %v", want, answer, err)
		}
	}
}
