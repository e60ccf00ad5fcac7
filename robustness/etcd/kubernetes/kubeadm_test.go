//go:build long && linux

package kubernetes

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clientset "k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

// TestKubeadm lets kubeadm build a control plane with three members and replace one. The test stands in
// for the kubelets: it runs the commands of the manifests, and registers their pods.
func TestKubeadm(t *testing.T) {
	t.Parallel()
	p := &controlPlane{t: t, bin: kubernetesPrograms(t), dir: t.TempDir(), running: map[string]*fleet.Process{}}
	all := startMachines(p, 3)
	first, last := all[0], all[2]
	first.init()
	for _, m := range all[1:] {
		m.join(first)
	}
	before := first.awaitVoters(3)
	create(p, p.CoreV1().ConfigMaps(metav1.NamespaceSystem).Create, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "before"}})

	last.reset()
	first.awaitVoters(2)
	last.join(first)
	if after := first.awaitVoters(3); after[last.name] == before[last.name] || after[first.name] != before[first.name] {
		t.Errorf("the ids were %v and are %v, want a new one only for %s", before, after, last.name)
	}
	create(p, p.CoreV1().ConfigMaps(metav1.NamespaceSystem).Create, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "after"}})
	for _, name := range []string{"before", "after"} {
		p.await("the new member to have the ConfigMap "+name, func(ctx context.Context) error {
			key := base64.StdEncoding.EncodeToString([]byte("/registry/configmaps/kube-system/" + name))
			var answer struct{ Count string }
			err := last.call(ctx, "kv/range", `{"serializable":true,"key":"`+key+`"}`, &answer)
			if err == nil && answer.Count != "1" {
				err = errors.New("it is missing")
			}
			return err
		})
	}
}

const (
	initConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: %s}
nodeRegistration: {name: %s, criSocket: "unix:///none"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: %s
controlPlaneEndpoint: %[1]s:6443
encryptionAlgorithm: ECDSA-P256
`
	joinConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
controlPlane: {localAPIEndpoint: {advertiseAddress: %s}}
nodeRegistration: {name: %s, criSocket: "unix:///none"}
discovery: {file: {kubeConfigPath: /etc/kubernetes/admin.conf}}
`
)

// kubeadm starts kubeadm with the machine's directory as its root.
func (m *machine) kubeadm(args string) (wait func()) {
	m.p.t.Helper()
	cmd := m.command(m.p.t.Context(), filepath.Join(m.p.bin, "kubeadm"), append([]string{"--rootfs", m.root}, strings.Fields(args)...)...)
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	ended, err := fleet.Launch(cmd)
	if err != nil {
		m.p.t.Fatal(err)
	}
	return func() {
		m.p.t.Helper()
		if err := <-ended; err != nil {
			m.p.t.Fatalf("kubeadm %s on %s: %v\n%s", args, m.name, err, &out)
		}
	}
}

// configure writes the machine's configurations for kubeadm.
func (m *machine) configure() {
	m.p.t.Helper()
	version, err := os.ReadFile(filepath.Join(m.p.bin, "..", "version"))
	if err != nil {
		m.p.t.Fatal(err)
	}
	m.write("init.yaml", fmt.Appendf(nil, initConfig, m.ip, m.name, "v"+strings.TrimSpace(string(version))))
	m.write("tmp/.keep", nil) // kubeadm needs the directory
	m.write("join.yaml", fmt.Appendf(nil, joinConfig, m.ip, m.name))
}

// init runs the phases of kubeadm init that need no kubelet.
func (m *machine) init() {
	p := m.p
	p.t.Helper()
	m.configure()
	for _, phase := range []string{"certs all", "kubeconfig all", "etcd local", "control-plane apiserver"} {
		m.kubeadm("init phase " + phase + " --config /init.yaml")()
	}
	m.runPod("etcd", program, "etcd")
	m.runPod("kube-apiserver", filepath.Join(p.bin, "kube-apiserver"))
	var err error
	if p.Clientset, err = clientset.NewForConfig(m.restConfig("https://"+m.ip+":6443", "ca.crt", "apiserver-kubelet-client")); err != nil {
		p.t.Fatal(err)
	}
	p.await("the API server to be ready", func(ctx context.Context) error {
		return p.RESTClient().Get().AbsPath("/readyz").Do(ctx).Error()
	})
	m.kubeadm("init phase upload-config kubeadm --config /init.yaml")() // also grants the client its rights
	create(p, p.CoreV1().ServiceAccounts(metav1.NamespaceSystem).Create, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "default"}})
	m.register()
	for _, phase := range []string{"upload-config kubelet", "bootstrap-token"} {
		m.kubeadm("init phase " + phase + " --config /init.yaml")()
	}
}

// join runs the phases of kubeadm join that add a learner, wait for it and promote it.
func (m *machine) join(first *machine) {
	m.p.t.Helper()
	m.configure()
	for _, name := range strings.Fields("admin.conf pki/ca.crt pki/ca.key pki/sa.pub pki/sa.key pki/front-proxy-ca.crt pki/front-proxy-ca.key pki/etcd/ca.crt pki/etcd/ca.key") {
		m.write("etc/kubernetes/"+name, first.read("etc/kubernetes/"+name))
	}
	m.kubeadm("join phase control-plane-prepare certs --config /join.yaml")()
	m.kubeadm("init phase kubeconfig kubelet --config /init.yaml")()
	joined := m.kubeadm("join phase etcd-join --config /join.yaml")
	m.runPod("etcd", program, "etcd")
	joined()
	m.register()
}

// reset removes the machine's member with kubeadm, and empties the machine.
func (m *machine) reset() {
	p := m.p
	p.t.Helper()
	member := p.running[m.name+"-etcd"]
	delete(p.running, m.name+"-etcd") // it exits when it learns of its removal
	m.kubeadm("reset phase remove-etcd-member")()
	member.Kill()
	for _, pod := range []string{"etcd-", "kube-apiserver-"} {
		if err := p.CoreV1().Pods(metav1.NamespaceSystem).Delete(p.t.Context(), pod+m.name, *metav1.NewDeleteOptions(0)); err != nil {
			p.t.Fatal(err)
		}
	}
	if err := os.RemoveAll(m.root); err != nil {
		p.t.Fatal(err)
	}
}

// runPod waits for the manifest of a static pod, and runs command with its flags.
func (m *machine) runPod(name string, command ...string) {
	m.p.t.Helper()
	var manifest []byte
	m.p.await("the manifest of "+name+" on "+m.name, func(context.Context) (err error) {
		manifest, err = os.ReadFile(filepath.Join(m.root, "etc/kubernetes/manifests", name+".yaml"))
		if err == nil && !strings.Contains(string(manifest), "\nstatus:") {
			err = errors.New("it is incomplete")
		}
		return err
	})
	for line := range strings.Lines(string(manifest)) {
		if flag, found := strings.CutPrefix(strings.TrimSpace(line), "- --"); found {
			command = append(command, "--"+strings.Replace(flag, "=/", "="+m.root+"/", 1))
		}
	}
	m.run(name, command...)
}

// register creates the machine's node and pods, where kubeadm looks for addresses.
func (m *machine) register() {
	p := m.p
	p.t.Helper()
	create(p, p.CoreV1().Nodes().Create, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: m.name}})
	for component, annotations := range map[string]map[string]string{
		"etcd":           {"kubeadm.kubernetes.io/etcd.advertise-client-urls": "https://" + m.ip + ":2379"},
		"kube-apiserver": {"kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint": m.ip + ":6443"},
	} {
		create(p, p.CoreV1().Pods(metav1.NamespaceSystem).Create, &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{
				Name: component + "-" + m.name, Annotations: annotations,
				Labels: map[string]string{"component": component, "tier": "control-plane"},
			},
			Spec: corev1.PodSpec{NodeName: m.name, Containers: []corev1.Container{{Name: component, Image: "none"}}},
		})
	}
}

// create retries until the object exists.
func create[T metav1.Object](p *controlPlane, call func(context.Context, T, metav1.CreateOptions) (T, error), object T) {
	p.t.Helper()
	p.await(fmt.Sprintf("the %T %s", object, object.GetName()), func(ctx context.Context) error {
		if _, err := call(ctx, object, metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) {
			return err
		}
		return nil
	})
}

// awaitVoters waits until there are exactly count members, all voters, and returns their ids by name.
func (m *machine) awaitVoters(count int) (ids map[string]string) {
	m.p.t.Helper()
	m.p.await(fmt.Sprint(count, " voters"), func(ctx context.Context) error {
		var list struct {
			Members []struct {
				ID, Name  string
				IsLearner bool
			}
		}
		if err := m.call(ctx, "cluster/member/list", `{"linearizable":true}`, &list); err != nil {
			return err
		}
		ids = map[string]string{}
		for _, member := range list.Members {
			if member.Name != "" && !member.IsLearner {
				ids[member.Name] = member.ID
			}
		}
		if len(ids) != count || len(list.Members) != count {
			return fmt.Errorf("the members are %+v", list.Members)
		}
		return nil
	})
	return ids
}

// call calls etcd's JSON API at the machine's member.
func (m *machine) call(ctx context.Context, path, body string, answer any) error {
	client, err := rest.HTTPClientFor(m.restConfig("https://127.0.0.1:2379", "etcd/ca.crt", "etcd/healthcheck-client"))
	if err != nil {
		return err
	}
	defer client.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://127.0.0.1:2379/v3/"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return json.NewDecoder(response.Body).Decode(answer)
}

// restConfig configures a client on the machine, with one of kubeadm's certificates.
func (m *machine) restConfig(host, ca, client string) *rest.Config {
	const pki = "etc/kubernetes/pki/"
	return &rest.Config{
		Host: host, Dial: m.dial, QPS: -1, Proxy: http.ProxyURL(nil),
		TLSClientConfig: rest.TLSClientConfig{CAData: m.read(pki + ca), CertData: m.read(pki + client + ".crt"), KeyData: m.read(pki + client + ".key")},
	}
}
