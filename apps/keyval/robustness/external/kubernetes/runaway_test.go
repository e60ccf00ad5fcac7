//go:build long && linux

package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

var runawayOnEtcd = flag.Bool("runaway-on-etcd", false, "run TestRunawayOnEtcd, which logs what docs/performance.md says of etcd")

const (
	runawayQuota = 24 << 20
	reportsKeys  = "/registry/example.com/reports/"

	reportsDefinition = `{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "reports.example.com"},
"spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "reports", "kind": "Report"}, "versions": [{"name": "v1",
"served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}`
)

// A client creates custom resources as fast as it can. Only they are refused, and keyval names them.
func TestRunaway(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	bin := kubernetesPrograms(t)
	c := harness.StartCluster(t, nodes)
	keyval := func(args ...string) string {
		out, _ := exec.CommandContext(t.Context(), program, append(args, "-endpoints="+strings.Join(c.Endpoints(), ","))...).CombinedOutput()
		return string(out)
	}
	keyval("settings", fmt.Sprint("quota_bytes=", runawayQuota))
	r := startRunaway(t, bin, c.Endpoints())

	if refusal := r.flood(); !strings.Contains(refusal, fmt.Sprintf("the prefix %q", reportsKeys)) {
		t.Fatalf("kubectl does not name the prefix: %s", refusal)
	}
	r.await("keyval usage and doctor to name the resource", func(context.Context) error {
		usage, doctor := keyval("usage"), keyval("doctor")
		rows := strings.Split(usage, "\n")
		if len(rows) < 3 || !strings.HasPrefix(rows[1], "/registry/configmaps/") || !strings.HasPrefix(rows[2], reportsKeys) || !strings.Contains(doctor, reportsKeys) {
			return errors.New(usage + doctor)
		}
		t.Log("\n" + usage + doctor)
		return nil
	})
	for _, step := range r.steps() {
		if err := step.do(); err != nil {
			t.Errorf("%s: %v", step.name, err)
		}
	}
	if err := r.createReport("again"); err != nil {
		t.Errorf("after the deletion: %v", err)
	}
	if renewed, failures := r.renewed.Load(), r.stopNode(); renewed == 0 || failures != nil {
		t.Errorf("the node renewed its lease %d times, and was refused: %v", renewed, failures)
	}
}

// TestRunawayOnEtcd is the same run on etcd.
func TestRunawayOnEtcd(t *testing.T) {
	if !*runawayOnEtcd {
		t.Skip("it only describes etcd: run make etcd-runaway")
	}
	dir, client, peer := t.TempDir(), "http://"+harness.Addr(t), "http://"+harness.Addr(t)
	etcd, err := fleet.Start(filepath.Join(dir, "etcd.log"), harness.NeedEtcd(t), "--data-dir="+filepath.Join(dir, "data"), fmt.Sprint("--quota-backend-bytes=", runawayQuota),
		"--listen-client-urls="+client, "--advertise-client-urls="+client, "--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer, "--initial-cluster=default="+peer)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(etcd.Kill)
	r := startRunaway(t, kubernetesPrograms(t), []string{client})
	if refusal := r.flood(); !strings.Contains(refusal, "database space exceeded") {
		t.Fatalf("got %s, want etcd's alarm", refusal)
	}
	for _, step := range r.steps() {
		t.Logf("%s: %.200v", step.name, step.do())
	}
}

// A runaway is a control plane whose ConfigMaps use half of the quota, and whose node renews its lease.
type runaway struct {
	*controlPlane
	renewed  atomic.Int64
	stopNode func() (refusals error)
}

func startRunaway(t *testing.T, bin string, endpoints []string) *runaway {
	r := &runaway{controlPlane: startControlPlane(t, bin, endpoints)}
	r.await("the definition", func(context.Context) error { return r.kubectl(reportsDefinition, "apply", "--validate=false", "-f-") })
	for i := range 24 {
		r.await("a ConfigMap", func(ctx context.Context) error {
			_, err := r.CoreV1().ConfigMaps(namespace).Create(ctx, newConfigMap(fmt.Sprint("large-", i), make([]byte, 500_000)), metav1.CreateOptions{})
			return err
		})
	}
	r.await("the node's lease", func(ctx context.Context) error {
		_, err := r.CoordinationV1().Leases("kube-node-lease").Create(ctx, &coordinationv1.Lease{Name: "node"}, metav1.CreateOptions{})
		return err
	})
	r.await("the first report", func(context.Context) error { return r.createReport("first") })

	ctx, cancel := context.WithCancel(t.Context())
	var refusals error
	var node sync.WaitGroup
	node.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			if err := r.renewLease(); err == nil {
				r.renewed.Add(1)
			} else if isRefusal(err) {
				refusals = err
			}
		}
	})
	r.stopNode = func() error {
		cancel()
		node.Wait()
		return refusals
	}
	t.Cleanup(func() { _ = r.stopNode() })
	return r
}

// isRefusal tells a full store from the timeouts of a busy machine.
func isRefusal(err error) bool {
	return err != nil && strings.Contains(err.Error(), " exceeded") && !strings.Contains(err.Error(), "deadline")
}

func (r *runaway) kubectl(input string, args ...string) error {
	cmd := exec.CommandContext(r.t.Context(), filepath.Join(r.bin, "kubectl"), append(args, "--kubeconfig=kubeconfig", "--cache-dir=cache")...)
	cmd.Dir, cmd.Stdin = r.dir, strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func (r *runaway) renewLease() error {
	patch := fmt.Appendf(nil, `{"spec": {"holderIdentity": "node", "renewTime": %q}}`, time.Now().UTC().Format(metav1.RFC3339Micro))
	_, err := r.CoordinationV1().Leases("kube-node-lease").Patch(r.t.Context(), "node", types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}

func newReport(name string) string {
	return fmt.Sprintf(`{"apiVersion": "example.com/v1", "kind": "Report", "metadata": {"name": %q}, "text": %q}`, name, strings.Repeat("x", 50_000))
}

func (r *runaway) createReport(name string) error {
	return r.RESTClient().Post().AbsPath("/apis/example.com/v1/namespaces", namespace, "reports").Body([]byte(newReport(name))).Do(r.t.Context()).Error()
}

// flood creates reports until they are refused, and returns what kubectl then says.
func (r *runaway) flood() string {
	var writing sync.WaitGroup
	for w := range 8 {
		writing.Go(func() {
			for i := 0; i < 1000 && !isRefusal(r.createReport(fmt.Sprintf("r-%d-%d", w, i))); i++ {
			}
		})
	}
	writing.Wait()
	refusal := fmt.Sprint(r.kubectl(newReport("refused"), "create", "--validate=false", "-f-"))
	r.t.Logf("kubectl create: %s", refusal)
	return refusal
}

type step struct {
	name string
	do   func() error
}

// steps is what must still work once the reports are refused.
func (r *runaway) steps() []step {
	create := func(object any) error {
		text, err := json.Marshal(object)
		if err != nil {
			return err
		}
		return r.kubectl(string(text), "create", "--validate=false", "-f-")
	}
	configMap, deployment := newConfigMap("new", make([]byte, 50_000)), newDeployment("web", 2, "web")
	configMap.APIVersion, configMap.Kind, deployment.APIVersion, deployment.Kind = "v1", "ConfigMap", "apps/v1", "Deployment"
	return []step{
		{"create a ConfigMap", func() error { return create(configMap) }},
		{"renew the node's lease", r.renewLease},
		{"create a Deployment", func() error {
			if err := create(deployment); err != nil {
				return err
			}
			r.await("its pods", func(ctx context.Context) error {
				pods, err := r.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{})
				if err == nil && len(pods.Items) != 2 {
					err = fmt.Errorf("there are %d", len(pods.Items))
				}
				return err
			})
			return nil
		}},
		// The API server first adds a finalizer to the object.
		{"delete a report in the foreground", func() error {
			return r.kubectl("", "delete", "report", "first", "--cascade=foreground", "--wait=false")
		}},
		{"delete all reports", func() error { return r.kubectl("", "delete", "reports", "--all", "--wait=false") }},
	}
}
