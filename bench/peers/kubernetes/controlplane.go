package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/bench/peers/internal/servers"
	"github.com/forkbikash/keyval/core/tick"
)

// controlPlaneBenchmark runs an API server, a controller manager and a scheduler on the
// store. KWOK simulates the kubelets.
type controlPlaneBenchmark struct {
	bin, kwok, kwokModule string
	nodes, pods           int
	idle                  time.Duration
}

func (b *controlPlaneBenchmark) register(f *flag.FlagSet, p *plan) {
	p.tls = "on" // as kubeadm sets it up
	f.StringVar(&b.bin, "kubernetes", "../../bin/tools/kubernetes/bin", "`directory` of kube-apiserver, kube-controller-manager and kube-scheduler")
	f.StringVar(&b.kwok, "kwok", "kwok", "`path` of the kwok program")
	f.StringVar(&b.kwokModule, "kwok-module", "", "`directory` of the Go module sigs.k8s.io/kwok, which has its stages")
	f.IntVar(&b.nodes, "nodes", 150, "number of nodes")
	f.IntVar(&b.pods, "pods", 600, "number of pods")
	const leasePeriod = 10 * time.Second // in which each kubelet renews its lease
	f.DurationVar(&b.idle, "idle", leasePeriod, "how long the idle cluster is measured")
}

func (b *controlPlaneBenchmark) measure(ctx context.Context, s store) (all []result, err error) {
	if b.pods > podsOfNode*b.nodes {
		return nil, fmt.Errorf("-pods is too large: a node runs at most %d", podsOfNode)
	}
	err = s.with(ctx, func(c *cluster) error {
		p := &controlPlane{Dir: c.Dir, token: rand.Text()}
		defer p.KillAll()
		if err := p.startAPIServer(ctx, b.bin, c); err != nil {
			return err
		}
		defer p.client.CloseIdleConnections()
		if err := p.startControllers(ctx, b); err != nil {
			return err
		}
		busy, err := b.measureRollout(ctx, c, p)
		if err != nil {
			return err
		}
		idle, err := b.measureIdle(ctx, c, p)
		all = []result{busy, idle}
		return errors.Join(err, p.Failure())
	})
	return all, err
}

// measureRollout creates the nodes and the pods, and waits until all pods are ready.
func (b *controlPlaneBenchmark) measureRollout(ctx context.Context, c *cluster, p *controlPlane) (result, error) {
	before, err := p.storeRequests(ctx)
	if err != nil {
		return result{}, err
	}
	start, cpu := time.Now(), c.cpu()
	if err := p.rollOut(ctx, b.nodes, b.pods); err != nil {
		return result{}, err
	}
	elapsed, cpu := time.Since(start), c.cpu()-cpu
	after, err := p.storeRequests(ctx)
	if err != nil {
		return result{}, err
	}
	updates, creates := after["update"].since(before["update"]), after["create"].since(before["create"])
	if updates.count == 0 || creates.count == 0 {
		return result{}, errors.New("the API server's metrics have no etcd_request_duration_seconds for updates and creates")
	}
	name, label := fmt.Sprintf("Rollout/nodes=%d/pods=%d", b.nodes, b.pods), fmt.Sprintf("start %d nodes and %d pods", b.nodes, b.pods)
	return result{name, label, []figure{
		{cpu.Seconds(), "CPU-s", "CPU, s"},
		{updates.meanMS(), "update-ms", "mean update, ms"},
		{creates.meanMS(), "create-ms", "mean create, ms"},
		{c.peakMB(), "peak-MB", "peak memory of a member, MB"},
		{elapsed.Seconds(), "s", ""},
		{updates.count, "updates", ""},
		{creates.count, "creates", ""},
	}}, nil
}

// measureIdle measures a cluster in which only leases are renewed.
func (b *controlPlaneBenchmark) measureIdle(ctx context.Context, c *cluster, p *controlPlane) (result, error) {
	if err := p.awaitIdle(ctx); err != nil {
		return result{}, err
	}
	before, err := p.storeRequests(ctx)
	if err != nil {
		return result{}, err
	}
	cpuRate := c.cpuRate()
	if !tick.Sleep(ctx, b.idle) {
		return result{}, ctx.Err()
	}
	cpu := cpuRate()
	after, err := p.storeRequests(ctx)
	writes := after["update"].since(before["update"]).count + after["create"].since(before["create"]).count
	return result{fmt.Sprint("Idle/nodes=", b.nodes), fmt.Sprintf("%d idle nodes", b.nodes), []figure{
		{cpu, "CPU-ms/s", "CPU, ms/s"},
		{writes / b.idle.Seconds(), "writes/s", ""},
	}}, err
}

// A controlPlane is the running programs of Kubernetes, and a client of its API server.
type controlPlane struct {
	servers.Programs
	url, token string
	client     *http.Client
}

func (p *controlPlane) startAPIServer(ctx context.Context, bin string, c *cluster) error {
	addrs, err := fleet.FreeAddrs(1)
	if err != nil {
		return err
	}
	ca, err := os.ReadFile(p.Path(caCert))
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	p.url, p.client = "https://"+addrs[0], &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}, Timeout: time.Minute}
	if err := os.WriteFile(p.Path("tokens.csv"), []byte(p.token+",admin,1,system:masters\n"), 0o600); err != nil {
		return err
	}
	host, port, _ := strings.Cut(addrs[0], ":")
	args := []string{
		"--etcd-servers=" + strings.Join(c.Endpoints(), ","),
		"--bind-address=" + host, "--advertise-address=" + host, "--secure-port=" + port, "--endpoint-reconciler-type=none",
		"--tls-cert-file=" + p.Path(serverCert), "--tls-private-key-file=" + p.Path(serverKey),
		"--token-auth-file=" + p.Path("tokens.csv"), "--authorization-mode=Node,RBAC",
		"--service-account-issuer=" + p.url, "--service-cluster-ip-range=10.96.0.0/16",
		"--service-account-key-file=" + p.Path(serverKey), "--service-account-signing-key-file=" + p.Path(serverKey),
	}
	if c.TLS != nil {
		args = append(args, "--etcd-cafile="+p.Path(caCert), "--etcd-certfile="+p.Path(clientCert), "--etcd-keyfile="+p.Path(clientKey))
	}
	if err := p.Add("kube-apiserver", filepath.Join(bin, "kube-apiserver"), args...); err != nil {
		return err
	}
	return p.awaitPath(ctx, "/readyz")
}

const kubeconfig = `apiVersion: v1
kind: Config
clusters: [{name: bench, cluster: {server: "%s", certificate-authority: %s}}]
users: [{name: bench, user: {token: %s}}]
contexts: [{name: bench, context: {cluster: bench, user: bench}}]
current-context: bench
`

// startControllers starts the other programs, and returns when pods can be created.
func (p *controlPlane) startControllers(ctx context.Context, b *controlPlaneBenchmark) error {
	if err := os.WriteFile(p.Path("kubeconfig"), fmt.Appendf(nil, kubeconfig, p.url, caCert, p.token), 0o600); err != nil {
		return err
	}
	config := "--kubeconfig=" + p.Path("kubeconfig")
	kwok := []string{config, "--manage-all-nodes", "--node-lease-duration-seconds=40"}
	for _, stage := range []string{"node/fast/node-initialize", "node/heartbeat-with-lease/node-heartbeat-with-lease", "pod/fast/pod-ready", "pod/fast/pod-delete"} {
		file := filepath.Join(b.kwokModule, "kustomize", "stage", stage+".yaml")
		if _, err := os.Stat(file); err != nil {
			return fmt.Errorf("-kwok-module is not the directory of sigs.k8s.io/kwok: %w", err)
		}
		kwok = append(kwok, "--config="+file)
	}
	if err := errors.Join(
		p.Add("kube-controller-manager", filepath.Join(b.bin, "kube-controller-manager"), config, "--secure-port=0",
			"--service-account-private-key-file="+p.Path(serverKey), "--root-ca-file="+p.Path(caCert),
			"--flex-volume-plugin-dir="+p.Path("plugins")),
		p.Add("kube-scheduler", filepath.Join(b.bin, "kube-scheduler"), config, "--secure-port=0"),
		p.Add("kwok", b.kwok, kwok...),
	); err != nil {
		return err
	}
	return p.awaitPath(ctx, "/api/v1/namespaces/default/serviceaccounts/default")
}

// call sends a request to the API server and returns the body of a successful response.
func (p *controlPlane) call(ctx context.Context, method, path, body string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, p.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+p.token)
	req.Header.Set("Content-Type", "application/yaml")
	resp, err := p.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	data, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %.300s", method, path, resp.Status, bytes.TrimSpace(data))
	}
	return data, err
}

func (p *controlPlane) awaitPath(ctx context.Context, path string) error {
	return p.Await(ctx, path, 250*time.Millisecond, func(ctx context.Context) error {
		_, err := p.call(ctx, http.MethodGet, path, "")
		return err
	})
}

const (
	podsOfNode       = 110
	podsOfDeployment = 60
	deploymentsPath  = "/apis/apps/v1/namespaces/default/deployments"
)

const nodeManifest = `apiVersion: v1
kind: Node
metadata: {name: node-%[1]d, labels: {kubernetes.io/hostname: node-%[1]d}}
status:
  capacity: {cpu: "32", memory: 256Gi, pods: "%[2]d"}
  allocatable: {cpu: "32", memory: 256Gi, pods: "%[2]d"}
`

const deploymentManifest = `apiVersion: apps/v1
kind: Deployment
metadata: {name: app-%[1]d}
spec:
  replicas: %[2]d
  selector: {matchLabels: {app: app-%[1]d}}
  template:
    metadata: {labels: {app: app-%[1]d}}
    spec: {containers: [{name: app, image: app}]}
`

// rollOut creates nodes and Deployments, and waits until their pods are ready.
func (p *controlPlane) rollOut(ctx context.Context, nodes, pods int) error {
	for i := range nodes {
		if _, err := p.call(ctx, http.MethodPost, "/api/v1/nodes", fmt.Sprintf(nodeManifest, i, podsOfNode)); err != nil {
			return err
		}
	}
	for i := 0; i*podsOfDeployment < pods; i++ {
		manifest := fmt.Sprintf(deploymentManifest, i, min(podsOfDeployment, pods-i*podsOfDeployment))
		if _, err := p.call(ctx, http.MethodPost, deploymentsPath, manifest); err != nil {
			return err
		}
	}
	return p.Await(ctx, "the pods", 500*time.Millisecond, func(ctx context.Context) error {
		ready, err := p.readyPods(ctx)
		if err == nil && ready < pods {
			err = fmt.Errorf("%d of %d are ready", ready, pods)
		}
		return err
	})
}

// readyPods asks the API server's cache, which costs the store nothing.
func (p *controlPlane) readyPods(ctx context.Context) (ready int, err error) {
	data, err := p.call(ctx, http.MethodGet, deploymentsPath+"?resourceVersion=0", "")
	if err != nil {
		return 0, err
	}
	var list struct {
		Items []struct{ Status struct{ ReadyReplicas int } }
	}
	err = json.Unmarshal(data, &list)
	for _, item := range list.Items {
		ready += item.Status.ReadyReplicas
	}
	return ready, err
}

// awaitIdle waits until the rate-limited controllers have caught up: until only leases are
// written for two seconds.
func (p *controlPlane) awaitIdle(ctx context.Context) error {
	last := -1.0
	return p.Await(ctx, "the controllers to finish", 2*time.Second, func(ctx context.Context) error {
		totals, err := p.storeRequests(ctx)
		if err != nil {
			return err
		}
		writes := totals["update"].exceptLeases + totals["create"].exceptLeases
		if writes != last {
			last = writes
			return errors.New("they are still writing")
		}
		return nil
	})
}

// requestTotals is the number and the total duration of requests to the store.
type requestTotals struct {
	count, seconds float64
	exceptLeases   float64 // the part of count for other resources
}

func (t requestTotals) since(before requestTotals) requestTotals {
	return requestTotals{t.count - before.count, t.seconds - before.seconds, t.exceptLeases - before.exceptLeases}
}

func (t requestTotals) meanMS() float64 { return 1000 * t.seconds / t.count }

// storeRequests returns the API server's totals by operation.
func (p *controlPlane) storeRequests(ctx context.Context) (map[string]requestTotals, error) {
	metrics, err := p.call(ctx, http.MethodGet, "/metrics", "")
	if err != nil {
		return nil, err
	}
	return parseStoreRequests(string(metrics))
}

var requestMetric = regexp.MustCompile(`^etcd_request_duration_seconds_(sum|count)\{.*\boperation="(\w+)".*\} (\S+)`)

// parseStoreRequests adds up the series of all resources.
func parseStoreRequests(metrics string) (map[string]requestTotals, error) {
	all := map[string]requestTotals{}
	for line := range strings.Lines(metrics) {
		m := requestMetric.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		value, err := strconv.ParseFloat(m[3], 64)
		if err != nil {
			return nil, fmt.Errorf("metric %q: %w", line, err)
		}
		t := all[m[2]]
		switch {
		case m[1] == "sum":
			t.seconds += value
		case strings.Contains(line, `"leases`):
			t.count += value
		default:
			t.count += value
			t.exceptLeases += value
		}
		all[m[2]] = t
	}
	return all, nil
}
