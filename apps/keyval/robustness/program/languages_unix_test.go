//go:build unix && long

package program_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

// The Python and JavaScript examples keep their guarantees when the leader that they use fails.
func TestLanguages(t *testing.T) {
	t.Parallel()
	for _, l := range []language{{"python", "python3", ".py"}, {"javascript", "node", ".mjs"}} {
		for name, fault := range map[string]syscall.Signal{"crash": syscall.SIGKILL, "freeze": syscall.SIGSTOP} {
			t.Run(l.interpreter+"/"+name, func(t *testing.T) {
				t.Parallel()
				l.runThroughFailover(t, fault)
			})
		}
	}
}

type language struct{ folder, interpreter, extension string }

func (l language) runThroughFailover(t *testing.T, fault syscall.Signal) {
	harness.NeedProgram(t, l.interpreter)
	c := startCluster(t, "", 3, fast...)
	if err := os.CopyFS(c.dir, os.DirFS("../../../../examples/"+l.folder)); err != nil {
		t.Fatal(err)
	}
	leader, survivor := c.leader(), c.follower()
	endpoints := []string{leader.HTTP, survivor.HTTP}

	// The last key is on the second page of a listing.
	var keys strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&keys, `"shop/%d":"",`, i)
	}
	c.keyval("settings", "max_operations=1001")
	survivor.mustAsk("POST", "/key", "{"+keys.String()+`"shop/size":"small"}`)
	reload := l.start(c, "reload", endpoints...)
	reload.awaitOutput(t, `"size": ?"small"`)

	const holding = `holding the lock with token (\d+)`
	holder := l.start(c, "lock", endpoints...)
	firstToken := holder.awaitOutput(t, holding)
	waiter := l.start(c, "lock", endpoints...)
	kv := c.client()
	var waitersKey string
	await(t, "the waiter to queue", func() error {
		for page, err := range kv.List(t.Context(), client.Prefix("_locks/"), client.KeysOnly(), client.NewestBefore(1<<62), client.PageSize(2)) {
			if err != nil || len(page.Items) < 2 {
				return errors.Join(err, errors.New("the queue is too short"))
			}
			waitersKey = page.Items[0].Key
		}
		return nil
	})

	updates := []*script{l.start(c, "update", loseWriteResponses(t, survivor), survivor.HTTP)}
	updates[0].awaitOutput(t, `\d`)
	for range 3 {
		updates = append(updates, l.start(c, "update", endpoints...))
	}
	leader.Signal(t, fault)
	defer kill9(leader)
	var numbers []int
	for _, update := range updates {
		numbers = append(numbers, update.awaitOutput(t, `(\d+)\n`))
	}
	if slices.Sort(numbers); !slices.Equal(numbers, []int{1, 2, 3, 4}) {
		t.Errorf("the updates got the numbers %v, want 1 to 4", numbers)
	}

	survivor.put("shop/size", "large")
	reload.awaitOutput(t, `"size": ?"large"`)
	if _, err := kv.Put(t.Context(), "shop/image", []byte{0xff}); err != nil {
		t.Fatal(err)
	}
	await(t, "a warning that names the key", func() error {
		if got := reload.Stderr.String(); !strings.Contains(got, "shop/image") {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})

	if _, err := recipes.TryAcquire(t.Context(), kv, "report", recipes.Options{}); !errors.Is(err, recipes.ErrHeld) {
		t.Errorf("the Go client got %v, want %v", err, recipes.ErrHeld)
	}
	if got := waiter.Stdout.String(); got != "" {
		t.Fatalf("the waiter printed %q while the lock was held", got)
	}
	holder.finish(t, "done")
	if token := waiter.awaitOutput(t, holding); token <= firstToken {
		t.Errorf("got the token %d after %d, want a higher one", token, firstToken)
	}
	if _, err := kv.Delete(t.Context(), waitersKey); err != nil {
		t.Fatal(err)
	}
	waiter.finish(t, "lost the lock")
	c.awaitKey("shop/report", strconv.Itoa(firstToken), survivor)
	l.checkLossIsFinal(c, survivor)
}

// lateRenewals continue the lock program. They move its clock, so that a renewal seems to arrive late.
var lateRenewals = map[string]string{
	".py": `
with lock("late") as late:
    clock, time.monotonic = time.monotonic, lambda: clock() + 13
    late.held()
    time.monotonic = clock
    print("held again" if late.held() else "still lost")
`,
	".mjs": `
await withLock("late", ({ held }) => {
  const clock = performance.now.bind(performance);
  performance.now = () => clock() + 13_000;
  held();
  performance.now = clock;
  console.log(held() ? "held again" : "still lost");
});
`,
}

func (l language) checkLossIsFinal(c *cluster, n *node) {
	c.t.Helper()
	program, err := os.ReadFile(filepath.Join(c.dir, "lock"+l.extension))
	if err == nil {
		err = os.WriteFile(filepath.Join(c.dir, "late"+l.extension), append(program, lateRenewals[l.extension]...), 0o600)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	l.start(c, "late", n.HTTP).finish(c.t, "still lost")
}

// loseWriteResponses returns the URL of a proxy for n that forwards writes, but drops their responses.
func loseWriteResponses(t *testing.T, n *node) string {
	t.Helper()
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.HTTP})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response := httptest.NewRecorder()
		proxy.ServeHTTP(response, r)
		if strings.Contains(response.Body.String(), `"put"`) {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(response.Code)
		_, _ = response.Body.WriteTo(w) // the client retries
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// script is a running example.
type script struct {
	*process
	stdin io.Writer
}

func (l language) start(c *cluster, name string, endpoints ...string) *script {
	c.t.Helper()
	cmd := harness.Command(l.interpreter, name+l.extension)
	cmd.Dir, cmd.Env = c.dir, harness.Env("KEYVAL_ENDPOINTS="+strings.Join(endpoints, ","))
	stdin, err := cmd.StdinPipe()
	if err != nil {
		c.t.Fatal(err)
	}
	p := startProcess(c.t, cmd)
	return &script{p, stdin}
}

// awaitOutput waits for output that matches pattern, and returns the number in its last group, if any.
func (s *script) awaitOutput(t *testing.T, pattern string) (number int) {
	t.Helper()
	re := regexp.MustCompile(pattern)
	await(t, "the output "+pattern, func() error {
		match := re.FindStringSubmatch(s.Stdout.String())
		if match == nil {
			return fmt.Errorf("%v printed %.200q, and logged: %s", s.Cmd, s.Stdout.String(), s.Stderr.String())
		}
		number, _ = strconv.Atoi(match[len(match)-1])
		return nil
	})
	return number
}

// finish presses Enter, and checks the last line of the output.
func (s *script) finish(t *testing.T, want string) {
	t.Helper()
	if _, err := io.WriteString(s.stdin, "\n"); err != nil {
		t.Fatal(err)
	}
	if code := s.Code(t); code != 0 || !strings.HasSuffix(s.Stdout.String(), want+"\n") {
		t.Errorf("got exit code %d and %q, want 0 and %q: %s", code, s.Stdout.String(), want, s.Stderr.String())
	}
}
