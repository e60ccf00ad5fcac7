package program_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// An answer is a node's HTTP response.
type answer struct {
	status int
	header http.Header
	body   string
}

// problem decodes the answer as a problem. Its code is empty if the answer is not one.
func (a answer) problem() api.Problem {
	var p api.Problem
	if a.header.Get("Content-Type") == api.ProblemType {
		_ = json.Unmarshal([]byte(a.body), &p) // on an error, the code stays empty
	}
	return p
}

func (a answer) String() string { return fmt.Sprintf("%d %s", a.status, strings.TrimSpace(a.body)) }

// is returns an error unless the answer has the given status and problem code. An empty code means no
// problem.
func (a answer) is(status int, code string) error {
	if a.status != status || a.problem().Code != code {
		return fmt.Errorf("answered %v, want %d %s", a, status, code)
	}
	return nil
}

// do sends a request as curl would, with curl's default Content-Type.
func (n *node) do(method, path, body string) (answer, error) {
	req, err := http.NewRequest(method, "http://"+n.HTTP+path, strings.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	resp, err := n.c.http.Do(req)
	if err != nil {
		return answer{}, unansweredError{err, n}
	}
	b, err := io.ReadAll(resp.Body)
	_ = resp.Body.Close() // read-only
	return answer{resp.StatusCode, resp.Header, string(b)}, err
}

// An unansweredError is final if the node's process has exited.
type unansweredError struct {
	error
	asked *node
}

func (e unansweredError) Unwrap() error { return e.error }

func (e unansweredError) Final() error {
	if e.asked.process == nil {
		return fmt.Errorf("%s was never started", e.asked.ID)
	}
	if e.asked.Running() {
		return nil
	}
	last := ""
	if lines := append(e.asked.Stdout.Lines(), e.asked.Stderr.Lines()...); len(lines) > 0 {
		last = lines[len(lines)-1]
	}
	return fmt.Errorf("%s cannot answer because its process has exited (%v); its last line is: %s", e.asked.ID, e.asked.Cmd.ProcessState, last)
}

// ask is like do, but fails the test if there is no response.
func (n *node) ask(method, path, body string) answer {
	n.c.t.Helper()
	a, err := n.do(method, path, body)
	if err != nil {
		n.c.t.Fatalf("%s %s at %s: %v", method, path, n.ID, err)
	}
	return a
}

// askUnread is like ask, for requests that the node may reject without reading the body. net/http
// closes the connection half a second after such a response. A client that gets no CPU for that long is
// reset while it writes, and must retry.
func (n *node) askUnread(method, path, body string) (a answer) {
	n.c.t.Helper()
	await(n.c.t, "an answer to "+method+" "+path[:min(len(path), 40)], func() (err error) {
		a, err = n.do(method, path, body)
		return err
	})
	return a
}

// askRemoval requests the removal of a member. It retries while there is no leader, because such a
// request has no effect.
func (n *node) askRemoval(id, query string) (a answer) {
	n.c.t.Helper()
	await(n.c.t, "an answer to the removal of "+id, func() error {
		a = n.ask(http.MethodDelete, "/cluster/"+id+query, "")
		if a.status == http.StatusServiceUnavailable {
			return fmt.Errorf("it answered %v", a)
		}
		return nil
	})
	return a
}

func object(key, value string) string {
	b, err := json.Marshal(map[string]string{key: value})
	if err != nil {
		panic(err) // strings always marshal
	}
	return string(b)
}

// tryPut tries a write once. A nil error means that it was acknowledged.
func (n *node) tryPut(key, value string) error {
	a, err := n.do(http.MethodPost, "/key", object(key, value))
	if err != nil {
		return err
	}
	return a.is(http.StatusOK, "")
}

// put retries a write until it is acknowledged, because an election may be in progress.
func (n *node) put(key, value string) {
	n.c.t.Helper()
	await(n.c.t, fmt.Sprintf("a write of %s at %s", key, n.ID), func() error { return n.tryPut(key, value) })
}

// has returns an error unless key has the given value in the node's own state.
func (n *node) has(key, value string) error {
	a, err := n.do(http.MethodGet, "/key/"+url.PathEscape(key)+"?consistency=stale", "")
	if err != nil {
		return err
	}
	if want := object(key, value) + "\n"; a.status != http.StatusOK || a.body != want {
		return fmt.Errorf("%s reads at %s as %v, want 200 %s", key, n.ID, a, want)
	}
	return nil
}

// keys returns all keys and values of the node.
func (n *node) keys() (map[string]string, error) {
	all := make(map[string]string)
	for next := "/keys?limit=10000"; ; {
		var page api.Keys
		if err := n.getJSON(next, &page); err != nil {
			return nil, err
		}
		for _, item := range page.Items {
			all[item.Key] = string(item.Value)
		}
		if page.Cursor == "" {
			return all, nil
		}
		next = "/keys?limit=10000&cursor=" + url.QueryEscape(page.Cursor)
	}
}

// lacks returns an error unless key is absent at the node.
func (n *node) lacks(key string) error {
	a, err := n.do(http.MethodGet, "/key/"+url.PathEscape(key)+"?consistency=stale", "")
	if err != nil {
		return err
	}
	return a.is(http.StatusNotFound, "key_not_found")
}

// awaitKey waits until key has the given value at each of the nodes.
func (c *cluster) awaitKey(key, value string, nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		await(c.t, key+" at "+n.ID, func() error { return n.has(key, value) })
	}
}

func (n *node) getJSON(path string, to any) error {
	a, err := n.do(http.MethodGet, path, "")
	if err != nil {
		return err
	}
	if a.status != http.StatusOK {
		return fmt.Errorf("GET %s at %s: %v", path, n.ID, a)
	}
	return json.Unmarshal([]byte(a.body), to)
}

func (n *node) status() (s api.Status, err error) {
	err = n.getJSON("/status", &s)
	return s, err
}

func (n *node) mustStatus() api.Status {
	n.c.t.Helper()
	s, err := n.status()
	if err != nil {
		n.c.t.Fatal(err)
	}
	return s
}

func (n *node) cluster() (c api.Cluster, err error) {
	err = n.getJSON("/cluster", &c)
	return c, err
}

// awaitEvents waits until the timeline at n has the records of all members, and these kinds of
// events.
func (n *node) awaitEvents(kinds ...string) {
	n.c.t.Helper()
	await(n.c.t, "events at "+n.ID, func() error {
		var all api.Timeline
		if err := n.getJSON("/timeline", &all); err != nil {
			return err
		}
		for _, m := range all.Members {
			if m.Error != "" {
				return fmt.Errorf("the records of %s are missing: %s", m.ID, m.Error)
			}
		}
		for _, kind := range kinds {
			if !slices.ContainsFunc(all.Events, func(e api.TimelineEvent) bool { return e.Kind == kind }) {
				return fmt.Errorf("no %s in %+v", kind, all.Events)
			}
		}
		return nil
	})
}

// awaitReady waits until the node reports that it is ready.
func (n *node) awaitReady() {
	n.c.t.Helper()
	await(n.c.t, n.ID+" to be ready", func() error {
		if err := n.Ready(n.c.t.Context()); err != nil {
			return unansweredError{err, n}
		}
		return nil
	})
}

// remove retries a member's removal until it succeeds. Under load, a live member may briefly appear
// dead.
func (n *node) remove(member *node, query string) {
	n.c.t.Helper()
	await(n.c.t, "the removal of "+member.ID, func() error {
		a, err := n.do(http.MethodDelete, "/cluster/"+member.ID+query, "")
		if err != nil {
			return err
		}
		if a.is(http.StatusNotFound, "not_a_member") == nil {
			return nil // an earlier attempt succeeded
		}
		return a.is(http.StatusOK, "")
	})
}

// command starts a client command with all nodes as its endpoints.
func (c *cluster) command(args ...string) *process {
	c.t.Helper()
	return c.commandWith(nil, args...)
}

// commandWith is like command, with more environment variables.
func (c *cluster) commandWith(env []string, args ...string) *process {
	c.t.Helper()
	var endpoints []string
	for _, n := range c.nodes {
		endpoints = append(endpoints, n.HTTP)
	}
	return launch(c.t, c.dir, append(env, "HOME="+c.dir, "KEYVAL_ENDPOINTS="+strings.Join(endpoints, ",")), args...)
}

// keyval runs a client command, which must succeed, and returns its output.
func (c *cluster) keyval(args ...string) string {
	c.t.Helper()
	if !slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-timeout") }) {
		args = slices.Insert(args, 1, "-timeout="+patience.String())
	}
	p := c.command(args...)
	if code := p.Code(c.t); code != 0 {
		c.t.Fatalf("keyval %s exited with %d: %s", strings.Join(args, " "), code, p.Stderr.String())
	}
	return p.Stdout.String()
}

// oldCommand runs a command of an earlier release, which must succeed.
func (c *cluster) oldCommand(program string, args ...string) string {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), program, args...)
	cmd.Env = []string{"HOME=" + c.dir, "KEYVAL_ENDPOINTS=" + c.nodes[0].HTTP}
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("the earlier release's keyval %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (c *cluster) client() *client.Client {
	c.t.Helper()
	var endpoints []string
	for _, n := range c.nodes {
		endpoints = append(endpoints, n.HTTP)
	}
	kv, err := client.New(endpoints, client.Options{Timeout: patience})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(kv.Close)
	return kv
}
