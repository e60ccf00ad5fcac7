//go:build long

package deploy

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

var withControllers = flag.Bool("controllers", false, "run the tests with Kubernetes' API server and controllers, which take minutes")

const (
	// gateway is the machine's address in the pods' network. That network is private, so all ports are free.
	gateway   = "10.244.0.1"
	apiServer = "https://" + gateway + ":6443"

	kubeconfig = `{apiVersion: v1, kind: Config, current-context: test,
clusters: [{name: test, cluster: {server: "` + apiServer + `", insecure-skip-tls-verify: true}}],
users: [{name: test, user: {token: test}}],
contexts: [{name: test, context: {cluster: test, user: test}}]}`

	// admission makes every namespace a restricted one.
	admission = `{apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration, plugins: [{name: PodSecurity, configuration:
{apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration, defaults: {enforce: restricted, warn: restricted}}}]}`
)

// A controlPlane is Kubernetes' own API server and controllers, in the network of a cluster.
type controlPlane struct {
	c    *cluster
	dir  string // the user's home and working directory
	env  []string
	http *http.Client
}

// startKubernetes starts a control plane with one machine, and returns a reader that uses it.
func startKubernetes(t *testing.T, speed speeds) *reader {
	t.Helper()
	if !*withControllers {
		t.Skip("run make kubernetes-check")
	}
	t.Parallel()
	t.Cleanup(func() {
		if t.Skipped() {
			t.Error("the test was requested, but cannot run here")
		}
	})
	c := newCluster(t, read(t, "secured"))
	c.speed, c.names.ttl = speed, dnsTTL/speed.dns
	cp := &controlPlane{c: c, dir: t.TempDir(), http: &http.Client{Timeout: patience, Transport: &http.Transport{
		DialContext:     (&net.Dialer{Control: c.net.control}).DialContext,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}}
	clone, err := filepath.Abs("../../../../..")
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	for dir, target := range map[string]string{cp.dir: clone, bin: c.binary} {
		if err := os.Symlink(target, filepath.Join(dir, "keyval")); err != nil {
			t.Fatal(err)
		}
	}
	path := []string{bin, clone + "/bin/tools/kubernetes/bin", clone + "/bin/tools/helm/bin", os.Getenv("PATH")}
	cp.env = []string{"HOME=" + cp.dir, "KUBECONFIG=" + cp.dir + "/kubeconfig", "PATH=" + strings.Join(path, ":")}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	r := &reader{c: c, dir: cp.dir, plane: cp}
	r.save("accounts.key", string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})))
	r.save("users.csv", "test,test,1,system:masters")
	r.save("kubeconfig", kubeconfig)
	r.save("admission.yaml", "---\n"+admission)

	cp.start("keyval etcd --data-dir=etcd --log-level=warn")
	cp.start("kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=certs --advertise-address=" + gateway +
		" --token-auth-file=users.csv --service-cluster-ip-range=10.96.0.0/24 --admission-control-config-file=admission.yaml" +
		" --service-account-issuer=test --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key" +
		" --feature-gates=TranslateStreamCloseWebsocketRequests=false") // the kubelet has no SPDY
	harness.Await(t, "the API server", func() error { return cp.call(http.MethodGet, "/readyz", nil, nil) })
	cp.start("kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0" +
		" --controllers=statefulset,deployment,replicaset,job,disruption,garbagecollector,namespace,serviceaccount,pvc-protection")
	startKubelet(cp)
	return r
}

func (cp *controlPlane) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir, cmd.Env = cp.dir, cp.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// start runs a server until the test ends.
func (cp *controlPlane) start(line string) {
	t := cp.c.t
	var log output
	cmd := cp.command(t.Context(), "exec "+line)
	cmd.Stderr = &log
	if err := cp.c.net.do(cmd.Start); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait() // it was killed
		if text := log.String(); t.Failed() {
			t.Logf("%s printed:\n%s", line, text[max(0, len(text)-2000):])
		}
	})
}

// shell runs a script as the user, and returns its output.
func (cp *controlPlane) shell(script string) (string, error) {
	cp.c.t.Logf("%s $ %s", time.Now().Format(time.TimeOnly), script)
	ctx, cancel := context.WithTimeout(context.Background(), 3*patience) // a rollout waits for three pods
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := cp.command(ctx, script)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cp.c.net.do(cmd.Start)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return "", fmt.Errorf("%w: %s%s", err, &stdout, &stderr)
	}
	if strings.Contains(stderr.String(), "violate PodSecurity") {
		return "", fmt.Errorf("the pods would be refused: %s", &stderr)
	}
	return stdout.String(), nil
}

// call sends a request to the API server, and decodes the response into result unless that is nil.
func (cp *controlPlane) call(method, path string, body, result any) error {
	var text bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&text).Encode(body); err != nil {
			return err
		}
	}
	r, err := http.NewRequestWithContext(cp.c.t.Context(), method, apiServer+path, &text)
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer test")
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := cp.http.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	answer, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s %s: %s", method, path, answer)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(answer, result)
}
