//go:build long && linux

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// This file stands in for the kubelets. It runs the commands of static pods without containers, probes
// them, and registers them with the API server.

// An image selects the program that runs as etcd.
type image struct{ repository, tag string }

var (
	keyvalImage = image{"localhost/keyval", "3.7.4-keyval.0.2.0"}
	etcdImage   = image{"localhost/upstream", "3.7.4-0"} // a real etcd
)

func (i image) String() string { return i.repository + "/etcd:" + i.tag }

func manifestOf(pod string) string { return "etc/kubernetes/manifests/" + pod + ".yaml" }

// manifest returns the container of a static pod, or an error while kubeadm has not written all of it.
func (m *machine) manifest(name string) (*corev1.Container, error) {
	text, err := os.ReadFile(filepath.Join(m.root, manifestOf(name)))
	if err != nil {
		return nil, err
	}
	if !strings.Contains(string(text), "\nstatus: {}") {
		return nil, errors.New("the manifest is incomplete")
	}
	var pod corev1.Pod
	if err := yaml.Unmarshal(text, &pod); err != nil {
		return nil, err
	}
	return &pod.Spec.Containers[0], nil
}

func (m *machine) container(name string) *corev1.Container {
	m.p.t.Helper()
	container, err := m.manifest(name)
	if err != nil {
		m.p.t.Fatal(err)
	}
	return container
}

// setImage changes the image in the store's manifest, and nothing else.
func (m *machine) setImage(to image) {
	m.p.t.Helper()
	manifest := string(m.read(manifestOf("etcd")))
	m.write(manifestOf("etcd"), []byte(strings.Replace(manifest, m.container("etcd").Image, to.String(), 1)))
}

// startPod runs the command of a static pod, with its paths moved into the machine's directory.
func (m *machine) startPod(name string) *fleet.Process {
	m.p.t.Helper()
	container := m.container(name)
	command := container.Command
	switch container.Image {
	case keyvalImage.String():
		command[0] = filepath.Join(m.p.dir, command[0])
	case etcdImage.String():
		command[0] = harness.NeedEtcd(m.p.t)
	default:
		command[0] = filepath.Join(m.p.bin, command[0])
	}
	for i := 1; i < len(command); i++ {
		command[i] = strings.Replace(command[i], "=/", "="+m.root+"/", 1)
	}
	return m.run(name, command...)
}

// stopPod stops a static pod gracefully. The API server, which has no state and would wait for its
// watchers, is killed.
func (m *machine) stopPod(name string) {
	process := m.p.running[m.name+"-"+name]
	delete(m.p.running, m.name+"-"+name)
	if name == "kube-apiserver" {
		process.Kill()
		return
	}
	process.Stop(patience)
}

// startAPIServer returns when the API server is ready. It restarts one that exits before that, as it
// does when a busy machine delays its start-up hooks.
func (m *machine) startAPIServer() {
	p := m.p
	p.t.Helper()
	const name = "kube-apiserver"
	process := m.startPod(name)
	delete(p.running, m.name+"-"+name)
	p.await("the API server to be ready", func(ctx context.Context) error {
		select {
		case <-process.Exited:
			p.t.Log("restarting the API server, which has exited")
			process = m.startPod(name)
			delete(p.running, m.name+"-"+name)
		default:
		}
		return p.RESTClient().Get().AbsPath("/readyz").Do(ctx).Error()
	})
	p.running[m.name+"-"+name] = process
}

// awaitProbes waits until the machine's member passes the probes in its manifest.
func (m *machine) awaitProbes() {
	m.p.t.Helper()
	container := m.container("etcd")
	client := &http.Client{Transport: &http.Transport{DialContext: m.dial, DisableKeepAlives: true}}
	m.p.await(m.name+" to pass its probes", func(ctx context.Context) error {
		for _, probe := range []*corev1.Probe{container.StartupProbe, container.LivenessProbe, container.ReadinessProbe} {
			url := fmt.Sprintf("http://%s:%d%s", probe.HTTPGet.Host, container.Ports[0].ContainerPort, probe.HTTPGet.Path)
			request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
			if err != nil {
				return err
			}
			response, err := client.Do(request)
			if err != nil {
				return err
			}
			_ = response.Body.Close()
			if response.StatusCode != http.StatusOK {
				return fmt.Errorf("%s: %s", url, response.Status)
			}
		}
		return nil
	})
}

// register creates the machine's node and pods, where kubeadm looks for addresses.
func (m *machine) register() {
	p := m.p
	p.t.Helper()
	ensure(p, p.CoreV1().Nodes().Create, &corev1.Node{
		Name: m.name, Annotations: map[string]string{"kubeadm.alpha.kubernetes.io/cri-socket": "unix:///none"},
	})
	for component, annotations := range map[string]map[string]string{
		"etcd":           {"kubeadm.kubernetes.io/etcd.advertise-client-urls": "https://" + m.ip + ":2379"},
		"kube-apiserver": {"kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint": m.ip + ":6443"},
	} {
		ensure(p, p.CoreV1().Pods(metav1.NamespaceSystem).Create, &corev1.Pod{
			Name: component + "-" + m.name, Annotations: annotations,
			Labels: map[string]string{"component": component, "tier": "control-plane"},
			Spec:   corev1.PodSpec{NodeName: m.name, Containers: []corev1.Container{{Name: component, Image: "none"}}},
		})
	}
}
