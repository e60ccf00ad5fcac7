package main

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/client"
)

// TestMain lets the test binary stand in for the program.
func TestMain(m *testing.M) {
	if os.Getenv("RUN_MAIN") != "" {
		main()
		return
	}
	m.Run()
}

func TestCopiesSurviveTheLeaderBeingKilled(t *testing.T) {
	addrs, err := fleet.FreeAddrs(9)
	if err != nil {
		t.Fatal(err)
	}
	nodes, rafts, services := addrs[:3], addrs[3:6], addrs[6:]
	var copies []*exec.Cmd
	for i := range nodes {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-dir", t.TempDir(), "-haddr", nodes[i], "-raddr", rafts[i], "-peers", strings.Join(nodes, ","), "-listen", services[i])
		cmd.Env, cmd.Stderr = append(os.Environ(), "RUN_MAIN=1"), t.Output()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })
		copies = append(copies, cmd)
	}
	for i, want := range []string{"1\n", "2\n", "3\n"} {
		post(t, services[i], want)
	}

	wantMetrics(t, services[0], `visits_requests_total{code="200"} 1`, "keyval_has_leader", "go_goroutines")

	c, err := client.New(nodes, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	status, err := c.Status(t.Context(), nodes[0])
	if err != nil || status.Leader == nil {
		t.Fatalf("got the status %+v and the error %v, want a leader", status, err)
	}
	leader := slices.Index(nodes, status.Leader.HTTPAddr)
	if err := copies[leader].Process.Kill(); err != nil {
		t.Fatal(err)
	}
	post(t, services[(leader+1)%3], "4\n")
	post(t, services[(leader+2)%3], "5\n")
}

func wantMetrics(t *testing.T, service string, series ...string) {
	t.Helper()
	resp, err := http.Get("http://" + service + "/metrics") //nolint:noctx // the service has a timeout
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(resp.Body)
	_ = resp.Body.Close()
	for _, want := range series {
		if !strings.Contains(string(got), "\n"+want) {
			t.Errorf("got no %s among the metrics, and the error %v", want, err)
		}
	}
}

// post visits a page, as soon as the service listens.
func post(t *testing.T, service, want string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		resp, err := http.Post("http://"+service+"/visit/home", "", nil) //nolint:noctx // the service has a timeout
		if err != nil && time.Now().Before(end) {
			continue
		} else if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(resp.Body)
		if _ = resp.Body.Close(); err != nil || string(got) != want {
			t.Fatalf("got %q and the error %v, want %q", got, err, want)
		}
		return
	}
}
