//go:build linux && long

package operator

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

// check verifies what must hold after every procedure, also in the cluster that it did not concern.
func (r *round) check() {
	for _, f := range r.files {
		if now, err := os.ReadFile(f.path); err != nil || !bytes.Equal(now, f.content) {
			r.fail("%s, a copy of %s, was changed or deleted (%v)", f.path, f.of.name, err)
		}
	}
	for _, c := range r.clusters {
		c.resume()
	}
	for _, c := range r.clusters {
		kv := c.connect()
		defer kv.Close()
		c.awaitWrites()
		c.checkKeys(kv)
		c.checkSetAside()
		c.checkToken(kv)
		c.checkHistory(kv)
		c.mu.Lock()
		c.past = append(c.past, c.recent)
		c.mu.Unlock()
		c.checkPast(kv)
		c.checkAccess(kv)
	}
}

// checkKeys verifies that the cluster has the model's keys, and no others.
func (c *cluster) checkKeys(kv *client.Client) {
	want := c.keysThrough(c.acknowledged())
	var got map[string]string
	c.await("a listing", func() error {
		got = map[string]string{}
		for page, err := range kv.List(c.t.Context(), client.Prefix(dataPrefix), client.Linearizable()) {
			if err != nil {
				return err
			}
			for _, item := range page.Items {
				got[item.Key] = string(item.Value)
			}
		}
		return nil
	})
	if lost := slices.DeleteFunc(want, func(key string) bool { return got[key] == key }); len(lost) > 0 {
		c.fail("%s has lost %d acknowledged writes, such as %s", c.name, len(lost), lost[0])
	}
	for _, source := range c.clusters {
		source.mu.Lock()
		maps.DeleteFunc(got, func(key, _ string) bool { return source.unacknowledged[key] || source == c && c.keys[key] != 0 })
		source.mu.Unlock()
	}
	if extra := slices.Sorted(maps.Keys(got)); len(extra) > 0 {
		c.fail("%s has %d keys that were discarded or never written to it, such as %s", c.name, len(extra), extra[0])
	}
}

// checkSetAside verifies that the writes that a recovery has left behind can be read.
func (c *cluster) checkSetAside() {
	if len(c.stranded) > 0 {
		c.fail("%d acknowledged writes, such as %s, are neither in %s nor set aside", len(c.stranded), c.stranded[0], c.name)
	}
	for _, n := range c.nodes {
		for folder, keys := range n.setAside {
			if _, err := os.Stat(folder); err != nil {
				c.fail("files that were set aside are gone: %v", err)
			}
			if len(keys) > 0 && len(lacking(c.read(folder), keys)) > 0 {
				c.fail("%s has lost writes since it was set aside", folder)
			}
		}
	}
}

// checkToken takes a lock. Its fencing token must exceed every revision that the cluster ever had.
func (c *cluster) checkToken(kv *client.Client) {
	c.mu.Lock()
	highest := c.highest
	c.mu.Unlock()
	c.await("a lock", func() error {
		lock, err := recipes.Acquire(c.t.Context(), kv, fmt.Sprint(c.name, time.Since(began).Nanoseconds()), recipes.Options{})
		if err != nil {
			return err
		}
		_ = lock.Release() // on failure it expires, and its name is not used again
		if lock.Token() <= highest {
			c.fail("%s gave out the fencing token %d after revision %d", c.name, lock.Token(), highest)
		}
		return nil
	})
}

// checkHistory verifies that the revisions of the writes grew, that every member gets them, and
// that members that have applied the same entries have the same state.
func (c *cluster) checkHistory(kv *client.Client) {
	c.mu.Lock()
	h := c.history
	c.history = &check.History{Ops: slices.Clone(h.Ops[len(h.Ops)-1:])}
	c.mu.Unlock()
	revision := c.acknowledged()
	for _, n := range c.nodes {
		c.await(n.ID+" to catch up", func() error {
			s, err := kv.Status(c.t.Context(), n.Endpoint())
			if err == nil && s.Revision < revision {
				err = fmt.Errorf("it has revision %d, want %d", s.Revision, revision)
			}
			if len(s.DivergedFrom) > 0 {
				c.fail("%s has diverged from %v", n.ID, s.DivergedFrom)
			}
			if s.Checksum != "" {
				h.AddState(check.State{Node: n.ID, Index: s.AppliedIndex, Checksum: s.Checksum})
			}
			return err
		})
	}
	if v := h.Check(patience); len(v.Violations) > 0 {
		c.fail("%s: %v", c.name, &v)
	}
}

// checkPast asks about every moment of the past, by revision and by time. Each answer must be right
// or unknown. It returns the questions that were answered.
func (c *cluster) checkPast(kv *client.Client) (answered []string) {
	for _, m := range c.past {
		for question, at := range map[string]client.Moment{
			fmt.Sprint("revision ", m.revision): client.Revision(m.revision),
			m.time.Format(time.RFC3339Nano):     client.Time(m.time),
		} {
			c.await("an answer about "+question, func() error {
				got, err := kv.Get(c.t.Context(), newestKey, client.At(at), client.Linearizable())
				switch {
				case errors.Is(err, client.ErrHistoryIncomplete), errors.Is(err, client.ErrBeforeHistory):
					return nil
				case err != nil && !errors.Is(err, client.ErrNotFound):
					return err
				case string(got.Value) != m.value:
					c.fail("%s says that the key %s was %q at %s, but it was %q", c.name, newestKey, got.Value, question, m.value)
				}
				answered = append(answered, question)
				return nil
			})
		}
	}
	return answered
}

// surroundings are what an exact undo brings back besides the keys.
type surroundings struct {
	limits   string   // the settings, the quotas and the leases
	answered []string // questions about the past
}

// longLease is the TTL of the leases that procedures grant. Those of locks come and go.
const longLease = 24 * time.Hour

func (c *cluster) surroundings() (s surroundings) {
	kv, ctx := c.connect(), c.t.Context()
	defer kv.Close()
	c.await("the settings, quotas and leases", func() error {
		settings, settingsErr := c.settings()
		quotas, quotasErr := kv.Quotas(ctx)
		leases, leasesErr := kv.Leases(ctx)
		s.limits = settings
		for _, q := range quotas {
			s.limits += fmt.Sprintf(", quota of %s %+v", q.Prefix, q.QuotaLimits)
		}
		for _, l := range leases {
			if time.Duration(l.TTL)*time.Second == longLease {
				s.limits += ", lease " + l.ID
			}
		}
		return errors.Join(quotasErr, settingsErr, leasesErr)
	})
	s.answered = c.checkPast(kv)
	return s
}

// settings returns the current settings. [client.Client.Settings] may return those of a node that lags.
func (c *cluster) settings() (string, error) {
	req, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, c.nodes[0].Endpoint()+"/settings?consistency=linearizable", nil)
	c.must(err)
	transport := &http.Transport{DisableKeepAlives: true}
	if c.secured {
		var bearer string
		transport.TLSClientConfig, bearer = c.trust()
		req.Header.Set("Authorization", "Bearer "+bearer)
	}
	resp, err := (&http.Client{Timeout: time.Minute, Transport: transport}).Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close() //nolint:errcheck // it is only read
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return string(bytes.TrimSpace(body)), err
}
