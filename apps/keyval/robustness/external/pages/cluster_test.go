//go:build long

package pages

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// start starts a cluster for a test with a browser.
func start(t *testing.T, nodes int, flags ...string) *fleet.Cluster {
	t.Helper()
	needBrowser(t)
	return harness.StartCluster(t, nodes, flags...)
}

// short are timeouts for tests that lose the quorum.
var short = harness.Timeouts(time.Second)

// startNode starts a single node with the given arguments.
func startNode(t *testing.T, args ...string) *harness.Process {
	t.Helper()
	return harness.Start(t, filepath.Join(harness.Dir(t), "node.log"), harness.Program(t), args...)
}

// page returns the URL of a view at node i.
func page(c *fleet.Cluster, i int, view string) string { return c.Endpoints()[i] + "/ui/#/" + view }

// ask sends a request to the API, and fails unless the status is 200. It retries a request that was not
// carried out because the cluster had no leader or was overloaded. header has pairs of names and
// values.
func ask(t *testing.T, method, address, body string, header ...string) (answer string) {
	t.Helper()
	harness.Await(t, method+" "+address, func() error {
		var status int
		if status, answer = askOnce(t, method, address, body, header...); status == http.StatusOK {
			return nil
		}
		err := fmt.Errorf("got %d %s, want 200", status, answer)
		if status == http.StatusServiceUnavailable {
			return err
		}
		return harness.Final(err)
	})
	return answer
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
