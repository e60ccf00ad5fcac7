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
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clientset "k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// TestKubeadm lets kubeadm build a control plane with three members and replace one. Then it takes a
// backup and restores it, as docs/etcd.md describes.
func TestKubeadm(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := startKubeadm(t, keyvalImage)
	first, replaced := c.machines[0], c.machines[2]
	before := first.awaitVoters(3)
	c.createConfigMap("before")

	replaced.reset()
	first.awaitVoters(2)
	c.createConfigMap("meanwhile")
	replaced.join(first)
	if after := first.awaitVoters(3); after[replaced.name] == before[replaced.name] || after[first.name] != before[first.name] {
		t.Errorf("the ids were %v and are %v, want a new one only for %s", before, after, replaced.name)
	}
	c.createConfigMap("after")

	// The backup comes from the new member, so it also shows that the member has caught up.
	saved, _ := c.configMaps()
	replaced.awaitConfigMap("after")
	snapshot := replaced.saveSnapshot()
	c.createConfigMap("lost")
	_, lostRevision := c.configMaps()

	first.stopPod("kube-apiserver")
	c.restore(snapshot, keyvalImage, "--bump-revision=1000000000", "--mark-compacted")
	first.startAPIServer()
	restored, revision := c.configMaps()
	if err := compare(restored, saved); err != nil || len(saved) != 3 {
		t.Errorf("want the 3 ConfigMaps of the backup, which has %d: %v", len(saved), err)
	}
	if revision <= lostRevision {
		t.Errorf("the revision went from %d to %d, want it to increase", lostRevision, revision)
	}
	c.createConfigMap("restored")
	for _, m := range c.machines {
		m.awaitConfigMap("restored")
	}
}

// A kubeadmCluster has a member of the store on each of three machines, and an API server on the first.
type kubeadmCluster struct {
	*controlPlane
	machines []*machine
	store    image  // in kubeadm's configuration
	tools    string // the directory with etcdctl and etcdutl
}

// startKubeadm builds a cluster whose store runs the given image.
func startKubeadm(t *testing.T, store image) *kubeadmCluster {
	t.Helper()
	p := &controlPlane{t: t, bin: kubernetesPrograms(t), dir: harness.Dir(t), running: map[string]*fleet.Process{}}
	c := &kubeadmCluster{controlPlane: p, store: store, tools: etcdTools(t)}
	c.machines = startMachines(c, 3)
	if err := os.Symlink(program, filepath.Join(p.dir, "etcd")); err != nil {
		t.Fatal(err)
	}
	c.machines[0].init()
	for _, m := range c.machines[1:] {
		m.join(c.machines[0])
	}
	return c
}

const (
	machineConfig = `apiVersion: kubeadm.k8s.io/v1beta4
nodeRegistration: {name: %s, criSocket: "unix:///none"}
timeouts: {etcdAPICall: 3m, kubernetesAPICall: 5m}
`
	initConfig = machineConfig + `kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: %s}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: %s
controlPlaneEndpoint: %s:6443
encryptionAlgorithm: ECDSA-P256
etcd: {local: {imageRepository: %s, imageTag: %s}}
`
	joinConfig = machineConfig + `kind: JoinConfiguration
controlPlane: {localAPIEndpoint: {advertiseAddress: %s}}
discovery: {file: {kubeConfigPath: /etc/kubernetes/admin.conf}}
`
)

// kubeadm starts kubeadm with the machine's directory as its root.
func (m *machine) kubeadm(args string) <-chan result {
	return m.start(filepath.Join(m.p.bin, "kubeadm"), append([]string{"--rootfs", m.root}, strings.Fields(args)...)...)
}

// configure writes the machine's configurations for kubeadm.
func (m *machine) configure() {
	m.p.t.Helper()
	version, err := exec.Command(filepath.Join(m.p.bin, "kubeadm"), "version", "-o", "short").Output()
	if err != nil {
		m.p.t.Fatal(err)
	}
	m.write("init.yaml", fmt.Appendf(nil, initConfig, m.name, m.ip, strings.TrimSpace(string(version)), m.p.machines[0].ip, m.p.store.repository, m.p.store.tag))
	m.write("join.yaml", fmt.Appendf(nil, joinConfig, m.name, m.ip))
	m.write("tmp/.keep", nil) // kubeadm needs the directory
}

// init runs the phases of kubeadm init that need no kubelet.
func (m *machine) init() {
	p := m.p
	p.t.Helper()
	m.configure()
	phases := func(names ...string) {
		for _, name := range names {
			m.wait(m.kubeadm("init phase " + name + " --config /init.yaml"))
		}
	}
	phases("certs all", "kubeconfig all", "etcd local", "control-plane apiserver")
	var err error
	if p.Clientset, err = clientset.NewForConfig(m.restConfig("https://"+m.ip+":6443", "ca.crt", "apiserver-kubelet-client")); err != nil {
		p.t.Fatal(err)
	}
	m.startPod("etcd")
	m.awaitProbes()
	m.startAPIServer()
	phases("upload-config kubeadm") // also grants the client its rights
	ensure(p, p.CoreV1().ServiceAccounts(metav1.NamespaceSystem).Create, &corev1.ServiceAccount{Name: "default"})
	m.register()
	phases("upload-config kubelet", "bootstrap-token")
}

// join runs the phases of kubeadm join that add a learner, wait for it and promote it.
func (m *machine) join(first *machine) {
	m.p.t.Helper()
	m.configure()
	for name := range strings.FieldsSeq("admin.conf pki/ca.crt pki/ca.key pki/sa.pub pki/sa.key pki/front-proxy-ca.crt pki/front-proxy-ca.key pki/etcd/ca.crt pki/etcd/ca.key") {
		m.write("etc/kubernetes/"+name, first.read("etc/kubernetes/"+name))
	}
	m.wait(m.kubeadm("join phase control-plane-prepare certs --config /join.yaml"))
	m.wait(m.kubeadm("init phase kubeconfig kubelet --config /init.yaml")) // in place of the kubelet's bootstrap

	const phase = "join phase etcd-join --config /join.yaml"
	joined := m.kubeadm(phase)
	m.p.await("kubeadm to add "+m.name, func(context.Context) error {
		if len(joined) > 0 {
			m.p.t.Fatalf("kubeadm ended before the member started:\n%s", (<-joined).output)
		}
		_, err := m.manifest("etcd")
		return err
	})
	m.startPod("etcd")
	// If a promotion takes effect after its limit of two seconds, kubeadm repeats it until it gives up.
	if err := (<-joined).err; err != nil && strings.Contains(err.Error(), "can only promote a learner member") {
		m.wait(m.kubeadm(phase))
	} else if err != nil {
		m.p.t.Fatal(err)
	}
	m.awaitProbes()
	m.register()
}

// reset removes the machine's member with kubeadm, and empties the machine.
func (m *machine) reset() {
	p := m.p
	p.t.Helper()
	p.t.Log(m.wait(m.kubeadm("reset phase remove-etcd-member"))) // it reports a failure only as a warning
	m.stopPod("etcd")
	for _, component := range []string{"etcd", "kube-apiserver"} {
		p.await("the pod of "+component+" to be deleted", func(ctx context.Context) error {
			err := p.CoreV1().Pods(metav1.NamespaceSystem).Delete(ctx, component+"-"+m.name, *metav1.NewDeleteOptions(0))
			if apierrors.IsNotFound(err) {
				return nil
			}
			return err
		})
	}
	if err := os.RemoveAll(m.root); err != nil {
		p.t.Fatal(err)
	}
}

// ensure retries until the object exists.
func ensure[T metav1.Object](p *kubeadmCluster, call func(context.Context, T, metav1.CreateOptions) (T, error), object T) {
	p.t.Helper()
	p.await(fmt.Sprintf("the %T %s", object, object.GetName()), func(ctx context.Context) error {
		if _, err := call(ctx, object, metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) {
			return err
		}
		return nil
	})
}

// awaitConfigMap waits until the machine's own member has a ConfigMap.
func (m *machine) awaitConfigMap(name string) {
	m.p.t.Helper()
	key := base64.StdEncoding.EncodeToString([]byte("/registry/configmaps/" + namespace + "/" + name))
	m.p.await(m.name+" to have the ConfigMap "+name, func(ctx context.Context) error {
		var answer struct{ Count string }
		err := m.call(ctx, "kv/range", `{"serializable":true,"key":"`+key+`"}`, &answer)
		if err == nil && answer.Count != "1" {
			err = errors.New("it is missing")
		}
		return err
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
		ContentType: "application/vnd.kubernetes.protobuf",
		CAData:      m.read(pki + ca), CertData: m.read(pki + client + ".crt"), KeyData: m.read(pki + client + ".key"),
	}
}
