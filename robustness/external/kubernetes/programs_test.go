//go:build long && linux

package kubernetes

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientset "k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

// programPatience bounds every wait for the control plane, whose start alone takes many seconds of
// processor time.
const programPatience = 5 * time.Minute

// A controlPlane is an API server, a controller manager and a scheduler. It has no kubelet, so pods
// are scheduled and never run.
type controlPlane struct {
	*clientset.Clientset

	t        *testing.T
	bin, dir string
	running  map[string]*fleet.Process
}

// kubernetesPrograms returns the directory with the programs of the control plane. It skips the test
// if one is missing, except in CI.
func kubernetesPrograms(t *testing.T) string {
	t.Helper()
	bin, err := filepath.Abs("../../../bin/tools/kubernetes/bin")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"kubeadm", "kubectl", "kube-apiserver", controllerManager, "kube-scheduler"} {
		if _, err := exec.LookPath(filepath.Join(bin, name)); err != nil {
			skipUnlessCI(t, name+" is missing: make tools-kubernetes installs it into bin/tools, with micromamba")
		}
	}
	return bin
}

// skipUnlessCI skips a test that lacks a program. In CI it fails the test.
func skipUnlessCI(t *testing.T, missing string) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatal(missing)
	}
	t.Skip(missing)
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
	p := &controlPlane{t: t, bin: bin, dir: t.TempDir(), running: map[string]*fleet.Process{}}
	addr, token := freeAddr(t), rand.Text()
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
	logOnFailure(p.t, log)
}

// await calls cond until it returns nil. It fails the test early if a program exits.
func (p *controlPlane) await(want string, cond func(context.Context) error) {
	p.t.Helper()
	for began := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(p.t.Context(), 10*time.Second)
		err := cond(ctx)
		cancel()
		if err == nil {
			p.t.Logf("waited %.1f s for %s", time.Since(began).Seconds(), want)
			return
		}
		for name, process := range p.running {
			select {
			case <-process.Exited():
				p.t.Fatalf("want %s, but %s has exited", want, name)
			default:
			}
		}
		if time.Since(began) > programPatience {
			p.t.Fatalf("want %s; after %s: %v", want, programPatience, err)
		}
	}
}

// logOnFailure prints the last lines of a log file if the test fails.
func logOnFailure(t *testing.T, file string) {
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		text, _ := os.ReadFile(file) // a missing log is an empty one
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		var tail strings.Builder
		for _, line := range lines[max(0, len(lines)-5):] {
			fmt.Fprintf(&tail, "\n%.300s", line)
		}
		t.Logf("%s ends with:%s", filepath.Base(file), &tail)
	})
}

func freeAddr(t *testing.T) string {
	t.Helper()
	addrs, err := fleet.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	return addrs[0]
}
