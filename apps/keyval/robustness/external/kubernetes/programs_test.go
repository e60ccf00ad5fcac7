//go:build long && linux

package kubernetes

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientset "k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// A controlPlane is an API server, a controller manager and a scheduler. It has no kubelet, so pods
// are scheduled and never run.
type controlPlane struct {
	*clientset.Clientset

	t        *testing.T
	bin, dir string
	running  map[string]*fleet.Process
}

// kubernetesPrograms returns the directory with the programs of the control plane.
func kubernetesPrograms(t *testing.T) (bin string) {
	t.Helper()
	for _, name := range []string{"kubeadm", "kubectl", "kube-apiserver", controllerManager, "kube-scheduler"} {
		bin = filepath.Dir(harness.NeedTool(t, "kubernetes/bin/"+name))
	}
	return bin
}

const kubeconfig = `apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://%s", certificate-authority: server.crt}}]
users: [{name: test, user: {token: %s}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
`

// startControlPlane starts the programs in bin on a store, and returns when the API server is ready.
func startControlPlane(t *testing.T, bin string, endpoints []string, apiServerFlags ...string) *controlPlane {
	t.Helper()
	p := &controlPlane{t: t, bin: bin, dir: harness.Dir(t), running: map[string]*fleet.Process{}}
	addr, token := harness.Addr(t), rand.Text()
	host, port, _ := strings.Cut(addr, ":")
	certificate, key, err := cert.GenerateSelfSignedCertKey(host, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	signingKey, err := keyutil.MakeEllipticPrivateKeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	certFile, signingFile := p.write("server.crt", certificate), p.write("signing.key", signingKey)
	p.run("kube-apiserver", append(apiServerFlags,
		"--etcd-servers="+strings.Join(endpoints, ","), "--etcd-compaction-interval=10s",
		"--bind-address="+host, "--advertise-address="+host, "--secure-port="+port, "--endpoint-reconciler-type=none",
		"--tls-cert-file="+certFile, "--tls-private-key-file="+p.write("server.key", key),
		"--token-auth-file="+p.write("tokens.csv", []byte(token+",admin,1,system:masters\n")), "--authorization-mode=RBAC",
		"--service-account-issuer=https://"+addr, "--service-cluster-ip-range=10.96.0.0/24",
		"--service-account-key-file="+signingFile, "--service-account-signing-key-file="+signingFile,
		"--disable-admission-plugins=TaintNodesByCondition", // no kubelet reports that a node is ready
	)...)
	p.connect(addr, token, certificate)

	p.write("kubeconfig", fmt.Appendf(nil, kubeconfig, addr, token))
	p.runClient("kube-scheduler")
	p.runControllers()
	return p
}

const controllerManager = "kube-controller-manager"

func (p *controlPlane) runControllers() {
	p.t.Helper()
	p.runClient(controllerManager, "--controllers=deployment,replicaset,garbagecollector,serviceaccount")
}

// runClient starts a client of the API server. It has no leader election, since it would exit if a busy
// machine delayed the renewal of its lease.
func (p *controlPlane) runClient(name string, args ...string) {
	p.t.Helper()
	p.run(name, append(args, "--kubeconfig="+filepath.Join(p.dir, "kubeconfig"), "--secure-port=0", "--leader-elect=false")...)
}

// connect creates the client and waits until the API server is ready.
func (p *controlPlane) connect(addr, token string, certificate []byte) {
	p.t.Helper()
	config := &rest.Config{Host: "https://" + addr, BearerToken: token, QPS: -1}
	config.CAData = certificate
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return noRetries{next} })
	var err error
	if p.Clientset, err = clientset.NewForConfig(config); err != nil {
		p.t.Fatal(err)
	}
	p.await("the API server to be ready", func(ctx context.Context) error {
		return p.RESTClient().Get().AbsPath("/readyz").Do(ctx).Error()
	})
}

// noRetries keeps client-go from repeating requests. The test must know of each attempt, since one that
// failed may still take effect.
type noRetries struct{ next http.RoundTripper }

func (n noRetries) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := n.next.RoundTrip(r)
	if err == nil {
		response.Header.Del("Retry-After")
	}
	return response, err
}

// write creates a file and returns its path.
func (p *controlPlane) write(name string, content []byte) string {
	p.t.Helper()
	path := filepath.Join(p.dir, name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		p.t.Fatal(err)
	}
	return path
}

func (p *controlPlane) run(name string, args ...string) {
	p.t.Helper()
	log := filepath.Join(p.dir, name+".log")
	process, err := fleet.Start(log, filepath.Join(p.bin, name), args...)
	if err != nil {
		p.t.Fatal(err)
	}
	p.running[name] = process
	p.t.Cleanup(process.Kill)
}

// await calls cond until it returns nil. It fails the test early if a program exits.
func (p *controlPlane) await(want string, cond func(context.Context) error) {
	p.t.Helper()
	began := time.Now()
	harness.AwaitCall(p.t, want, func(ctx context.Context) error {
		err := cond(ctx)
		if err == nil {
			return nil
		}
		for name, process := range p.running {
			select {
			case <-process.Exited:
				return harness.Final(fmt.Errorf("%s has exited", name))
			default:
			}
		}
		return err
	})
	p.t.Logf("waited %.1f s for %s", time.Since(began).Seconds(), want)
}
