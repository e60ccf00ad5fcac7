//go:build long

package pages

import (
	"bytes"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

// start starts a cluster, which is stopped when the test ends.
func start(t *testing.T, nodes int) *fleet.Cluster {
	t.Helper()
	needBrowser(t)
	c, err := fleet.StartCluster(t.Context(), fleet.Options{Program: keyval, Nodes: nodes})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// page returns the URL of a view at node i.
func page(c *fleet.Cluster, i int, view string) string { return c.Endpoints()[i] + "/ui/#/" + view }

// ask sends a request to the API, and fails unless the status is 200. It retries a request that was not
// carried out because the cluster had no leader or was overloaded. header has pairs of names and
// values.
func ask(t *testing.T, method, address, body string, header ...string) string {
	t.Helper()
	for end := time.Now().Add(waitLimit); ; time.Sleep(50 * time.Millisecond) {
		status, answer := askOnce(t, method, address, body, header...)
		if status == http.StatusOK {
			return answer
		}
		if status != http.StatusServiceUnavailable || time.Now().After(end) {
			t.Fatalf("%s %s: got %d %s, want 200", method, address, status, answer)
		}
	}
}

func askOnce(t *testing.T, method, address, body string, header ...string) (status int, answer string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, address, bytes.NewBufferString(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	told, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(told)
}

func TestArchives(t *testing.T) {
	c := start(t, 1)
	node := c.Endpoints()[0]
	p := open(t, page(c, 0, "cluster"))
	p.sees("The only member is healthy")
	ask(t, "POST", node+"/archives", `{"name":"s3://backups/<b>","keep_seconds":60,"from":"2020-01-15T12:00:00Z","to":"2020-02-15T12:00:00Z"}`)
	p.sees("The archive s3://backups/<b> is")
	p.sees("keyval archive forget URL")
	p.until("it shows the range", `/<b>\s+2020-01-1.*2020-02-1.*no gap\s+never/.test(document.querySelector('[aria-labelledby=archives] tbody')?.innerText)`)
	p.checkAccess("the archives")
	p.picture("archives")
	ask(t, "DELETE", node+"/archives?name=s3://backups/%3Cb%3E", "")
	p.sees("The only member is healthy")
}
