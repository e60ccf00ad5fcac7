//go:build long

package program_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
)

// A turnable transport switches between plain text and TLS. The tests' URLs begin with http:// in
// either case.
type turnable struct {
	plain, encrypted http.RoundTripper
	token            string
	encrypts         atomic.Bool
}

func (t *turnable) RoundTrip(r *http.Request) (*http.Response, error) {
	if !t.encrypts.Load() {
		return t.plain.RoundTrip(r)
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+t.token)
	return t.encrypted.RoundTrip(r)
}

// turn switches the test's later requests to TLS or to plain text.
func (t *turnable) turn(encrypts bool) { t.encrypts.Store(encrypts) }

// newTurnable installs a turnable in the tests' client, with the token of a user who may do everything.
func newTurnable(c *cluster) *turnable {
	c.t.Helper()
	encrypted := &http.Transport{
		DialContext:         (&tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}).DialContext, // other tests check certificates
		MaxIdleConnsPerHost: 64,
	}
	c.t.Cleanup(encrypted.CloseIdleConnections)
	w := &turnable{plain: c.http.Transport, encrypted: encrypted}
	n := c.nodes[0]
	if a := n.ask(http.MethodPost, "/users", `{"name":"test","roles":["root"]}`); a.status != http.StatusOK {
		c.t.Fatal(a)
	}
	var made api.Token
	if a := n.ask(http.MethodPost, "/tokens", `{"user":"test"}`); json.Unmarshal([]byte(a.body), &made) != nil || made.Secret == "" {
		c.t.Fatal(a)
	}
	w.token = made.Secret
	c.http.Transport = w
	return w
}

// secure runs keyval secure to completion.
func (c *cluster) secure(args ...string) {
	c.t.Helper()
	var all []string
	for _, n := range c.nodes {
		all = append(all, n.HTTP)
	}
	home := filepath.Join(c.dir, "home-of-root")
	args = append([]string{"secure", "-timeout=" + patience.String()}, args...)
	p := launch(c.t, c.dir, []string{"HOME=" + home, "KEYVAL_ENDPOINTS=" + strings.Join(all, ",")}, args...)
	if code := p.Code(c.t); code != 0 {
		c.t.Fatalf("keyval %q ended with %d and printed:\n%s", args, code, p.Tail())
	}
	c.t.Logf("keyval %q printed:\n%s", args, p.Tail())
}

// atStep waits until every node reports that all members have carried out a step.
func (c *cluster) atStep(step string) {
	c.t.Helper()
	for _, n := range c.nodes {
		await(c.t, n.ID+" to know of the step "+step, func() error {
			var e api.Encryption
			err := n.getJSON("/encryption", &e)
			for _, m := range e.Members {
				if !m.Done {
					err = errors.Join(err, fmt.Errorf("%s has not carried it out", m.ID))
				}
			}
			if err == nil && e.Step != step {
				err = fmt.Errorf("it is at %s", e.Step)
			}
			return err
		})
	}
}

// writeStrictly runs a writer at each node until quit is closed. A failed write fails the test.
func (c *cluster) writeStrictly(quit <-chan struct{}, acked *sync.Map) (wait func()) {
	var writing sync.WaitGroup
	for _, n := range c.nodes {
		writing.Go(func() {
			longest := time.Duration(0)
			for i := 0; ; i++ {
				key, began := fmt.Sprintf("%s-%d", n.ID, i), time.Now()
				if err := n.tryPut(key, "1"); err != nil {
					c.t.Errorf("a write at %s failed: %v", n.ID, err)
					return
				}
				longest = max(longest, time.Since(began))
				acked.Store(key, "1")
				select {
				case <-quit:
					c.t.Logf("the longest of %d writes at %s took %v", i, n.ID, longest)
					return
				case <-time.After(writePause):
				}
			}
		})
	}
	return writing.Wait
}

// watchAll reads every change after seen and up to a revision, moving from node to node.
func (c *cluster) watchAll(ctx context.Context, seen uint64, until *atomic.Uint64) error {
	for i := 0; until.Load() == 0 || seen < until.Load(); i++ {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s/watch?prefix=&since=%d", c.nodes[i%len(c.nodes)].HTTP, seen), nil)
		if err != nil {
			return err
		}
		resp, err := c.http.Do(r)
		if err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			continue // the transport was about to switch
		}
		var id, event string
		for lines := bufio.NewScanner(resp.Body); (until.Load() == 0 || seen < until.Load()) && lines.Scan(); {
			switch field, value, _ := strings.Cut(lines.Text(), ": "); field {
			case "id":
				id = value
			case "event":
				event = value
			case "data":
				if event != api.EventPut {
					continue
				}
				if want := fmt.Sprint(seen + 1); id != want { // each write is of one key
					return fmt.Errorf("event %s came where %s should", id, want)
				}
				seen++
			}
		}
		_ = resp.Body.Close()
	}
	return nil
}

// A cluster of the first release is upgraded, secured, and returned to plain text. No write fails and
// no change is missed. Clients switch while both plain text and TLS are accepted.
func TestOpenClusterIsSecuredWithoutDowntime(t *testing.T) {
	t.Parallel()
	f := openFixture(t, "d1b1f53", "migrated")
	c := f.cluster
	c.flags = nil // an election would fail writes
	c.startAll(c.nodes...)
	c.members(c.nodes...)
	c.awaitFormat(command.Version)
	c.nodes[0].put("old", "kept")
	way := newTurnable(c)

	quit, acked := make(chan struct{}), new(sync.Map)
	written := c.writeStrictly(quit, acked)
	var until atomic.Uint64
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	watched := make(chan error, 1)
	go func() { watched <- c.watchAll(ctx, f.Members[0].State.Revision, &until) }()

	c.secure("-prepare")
	c.atStep(api.EncryptionSend)
	way.turn(true)
	c.secure()
	c.atStep(api.EncryptionRequire)
	for _, n := range c.nodes {
		resp, err := (&http.Client{Transport: way.plain}).Get("http://" + n.HTTP + "/key/old")
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != http.StatusBadRequest {
			t.Errorf("in plain text, %s answered %s", n.ID, resp.Status)
		}
	}
	c.secure("-off", "-prepare")
	c.atStep(api.EncryptionAccept)
	way.turn(false)
	c.secure("-off")
	c.atStep(api.EncryptionOff)

	close(quit)
	written()
	until.Store(c.leader().mustStatus().Revision)
	c.nodes[0].put("last", "1") // so that the watch checks once more
	if err := <-watched; err != nil {
		t.Errorf("the watch: %v", err)
	}
	keys := map[string]string{"old": "kept"}
	acked.Range(func(k, v any) bool {
		keys[k.(string)] = v.(string)
		return true
	})
	c.awaitKeys(keys, c.nodes...)
	c.awaitSameState()
}

// The leader is killed in the middle of each step, in both directions.
func TestSecuringSurvivesLeaderKillInEachStep(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3, fast...)
	way := newTurnable(c)
	acked := map[string]string{}
	change := uint64(0)
	for _, step := range []string{api.EncryptionAccept, api.EncryptionSend, api.EncryptionRequire, api.EncryptionSend, api.EncryptionAccept, api.EncryptionOff} {
		w := startWriting(fmt.Sprint("change-", change), c.nodes...)
		w.awaitMore(t, 20)
		await(t, "the goal "+step, func() error {
			a, err := c.nodes[0].do(http.MethodPut, "/encryption", fmt.Sprintf(`{"goal":%q}`, step))
			if err != nil {
				return err
			}
			return a.is(http.StatusOK, "")
		})
		await(t, "the step "+step, func() error {
			for _, n := range c.nodes {
				var e api.Encryption
				if err := n.getJSON("/encryption", &e); err == nil && e.Change > change {
					change = e.Change
					return nil
				}
			}
			return errors.New("it was not taken")
		})
		for _, n := range c.nodes {
			if s, err := n.status(); err == nil && s.Node.State == "leader" {
				kill9(n)
				w.awaitMore(t, 20)
				n.start()
				break
			}
		}
		c.atStep(step)
		way.turn(step == api.EncryptionSend || step == api.EncryptionRequire) // the intermediate steps accept both plain text and TLS
		w.awaitMore(t, 20)
		maps.Copy(acked, w.stop())
		var e api.Encryption
		if err := c.nodes[0].getJSON("/encryption", &e); err != nil {
			t.Fatal(err)
		}
		change = e.Change
	}
	c.awaitKeys(acked, c.nodes...)
	c.awaitSameState()
}

// A node that joins while both plain text and TLS are accepted follows the others, without a
// token.
func TestNodesJoinBetweenSteps(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 1)
	way := newTurnable(c)
	c.secure("-prepare")
	c.join(c.nodes[0])
	c.join(c.nodes[1], "-inmem")
	c.members(c.nodes...)
	c.atStep(api.EncryptionSend)
	way.turn(true)
	c.secure()
	c.atStep(api.EncryptionRequire)
	c.nodes[2].put("a", "1")
	c.awaitKey("a", "1", c.nodes...)
	c.awaitSameState()
}
