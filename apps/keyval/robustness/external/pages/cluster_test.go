//go:build long

package pages

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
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
	harness.SkipInCI(t)
	t.Parallel()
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
	checkDamagedArchive(p, node)
}

// checkDamagedArchive damages the newest segment of an archive, which the archiver has reported as restorable.
func checkDamagedArchive(p *tab, node string) {
	dir := filepath.Join(harness.Dir(p.T), "archive")
	archiver := startNode(p.T, "archive", "run", "-endpoints", node, "-interval", "100ms", dir)
	p.sees("no gap")
	ask(p.T, "PUT", node+"/key/lost", "1")
	list := func() (ranges string) {
		out, _ := exec.Command(harness.Program(p.T), "archive", "list", dir).Output() // the caller waits for a range
		return string(out)
	}
	eventually(p.T, "the write is archived", func() bool { return strings.Contains(list(), "r1") })
	archiver.Kill()
	var newest string
	if err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".log" {
			newest = path
		}
		return err
	}); err != nil {
		p.Fatal(err)
	}
	if err := os.WriteFile(newest, []byte("damaged"), 0o600); err != nil {
		p.Fatal(err)
	}
	failure := command(dir, harness.Program(p.T), "archive", "verify", "-endpoints", node, dir)
	intact := regexp.MustCompile(`can be restored: (\S+) to (\S+)`).FindStringSubmatch(fmt.Sprint(failure))
	if intact == nil {
		p.Fatalf("the verification: got %v, want an error with a range", failure)
	}
	p.sees("failed its last verification")
	want := p.eval(fmt.Sprintf("import('./text.js').then(({ time }) => [time(%q), time(%q), 'unknown'].join())", intact[1], intact[2]))
	if got := p.eval("[...document.querySelectorAll('[aria-labelledby=archives] td')].slice(0, 3).map((td) => td.innerText.trim()).join()"); got != want {
		p.Errorf("got the range and gap %q, want %q", got, want)
	}
	p.picture("damaged archive")
}
