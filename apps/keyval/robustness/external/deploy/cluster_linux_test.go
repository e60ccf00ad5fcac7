//go:build long

package deploy

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

const patience = harness.Patience

// A cluster simulates on one machine what Kubernetes does with the manifests.
type cluster struct {
	t       *testing.T
	m       *manifests
	binary  string
	dir     string // holds the volumes
	secrets map[string]map[string]string
	net     *sandbox // the pods' network, which the clients share
	names   names
	speed   speeds
	cables  int
	hosts   byte // the last address assigned
	http    *http.Client
	scheme  string
	token   string // the clients' token; empty for none

	mu   sync.Mutex
	pods []*pod // by ordinal
}

// newCluster returns a cluster without pods.
func newCluster(t *testing.T, m *manifests) *cluster {
	t.Helper()
	harness.NeedRoot(t)
	harness.NeedProgram(t, "ip")
	c := &cluster{t: t, m: m, binary: harness.Program(t), dir: t.TempDir(), scheme: "http", secrets: map[string]map[string]string{}}
	c.speed = speeds{probes: 10, dns: dnsTTL / nameDelay}
	c.names.hosts = map[string]net.IP{}
	c.http = &http.Client{Transport: &http.Transport{DialContext: c.dial}, Timeout: 10 * time.Second}
	var err error
	c.net, err = newSandbox()
	harness.Need(t, "a network namespace", err)
	t.Cleanup(c.end)
	if err := c.net.ip("link add pods address 02:00:0a:f4:00:01 type bridge", "addr add "+gateway+"/16 dev pods", "link set lo up", "link set pods up"); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestMain(m *testing.M) {
	// As in the image, the program has no C library.
	os.Exit(harness.Main(m, func() error { return os.Setenv("CGO_ENABLED", "0") }))
}

func (c *cluster) end() {
	c.http.CloseIdleConnections()
	for _, p := range c.running() {
		c.remove(p)
	}
	c.net.close()
}

// remove immediately removes a pod and its network.
func (c *cluster) remove(p *pod) {
	p.remove()
	if why := p.failed.Load(); why != nil {
		c.t.Errorf("Kubernetes would restart %s: %s", p.name, *why)
	}
	if c.t.Failed() {
		said := p.said.String()
		c.t.Logf("%s at %s printed:\n%s", p.name, p.ip, said[max(0, len(said)-8000):])
	}
}

// newHost returns an address that no pod has had.
func (c *cluster) newHost() byte {
	c.hosts++
	return 10 + c.hosts
}

// start creates the pod with an ordinal, at an address of the pods' network.
func (c *cluster) start(ordinal int, host byte) *pod {
	c.t.Helper()
	p := &pod{name: fmt.Sprintf("%s-%d", c.m.set.Name, ordinal), ip: net.IPv4(10, 244, 0, host), spec: c.m.set.Spec.Template.Spec}
	p.root = filepath.Join(c.dir, p.name)
	for _, claim := range c.m.set.Spec.VolumeClaimTemplates {
		p.spec.Volumes = append(slices.Clone(p.spec.Volumes), corev1.Volume{
			Name:                  claim.Name,
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name + "-" + p.name},
		})
	}
	volumes, err := c.volumes(p.name, p.spec)
	if err == nil {
		err = c.prepare(p, volumes)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.mu.Lock()
	if ordinal == len(c.pods) {
		c.pods = append(c.pods, p)
	} else {
		c.pods[ordinal] = p
	}
	c.mu.Unlock()
	c.names.set(p.name+"."+c.m.set.Spec.ServiceName, p.ip)
	if err := p.run(); err != nil {
		c.t.Fatal(err)
	}
	return p
}

// prepare creates the environment of a pod's container.
func (c *cluster) prepare(p *pod, volumes map[string]string) (err error) {
	p.speed = c.speed
	if p.env, err = environment(p.container(), map[string]string{"metadata.name": p.name, "metadata.namespace": namespace}); err != nil {
		return err
	}
	if p.box, err = newSandbox(); err != nil {
		return err
	}
	if err = c.connect(p); err == nil {
		err = p.box.do(func() error { return p.mount(c.binary, volumes) })
	}
	if err != nil {
		p.remove()
	}
	return err
}

// connect sets up a pod's network interface and DNS.
func (c *cluster) connect(p *pod) error {
	c.cables++
	cable := fmt.Sprint("pod", c.cables)
	err := c.net.ip(fmt.Sprintf("link add %s type veth peer name eth0 netns %s", cable, p.box.net), fmt.Sprintf("link set %s master pods up", cable))
	if err != nil {
		return err
	}
	p.unplug = func() {
		if err := c.net.ip("link del " + cable); err != nil {
			c.t.Error(err)
		}
	}
	// An address that another pod had is reachable immediately, as in a routed network.
	mac := net.HardwareAddr{2, 0, 10, 244, 0, p.ip.To4()[3]}
	if err := p.box.ip("link set lo up", "link set eth0 address "+mac.String(), "addr add "+p.ip.String()+"/16 dev eth0", "link set eth0 up"); err != nil {
		return err
	}
	if err := p.box.do(func() error {
		// A connection to an address that is gone fails quickly, as behind a router.
		for name, value := range map[string]string{"delay_first_probe_time": "0", "ucast_solicit": "1", "mcast_solicit": "1", "retrans_time_ms": "100"} {
			if err := os.WriteFile("/proc/sys/net/ipv4/neigh/eth0/"+name, []byte(value), 0); err != nil {
				return err
			}
		}
		var err error
		p.names, err = net.ListenPacket("udp4", "127.0.0.1:53")
		return err
	}); err != nil {
		return err
	}
	go c.names.serve(p.names)
	return nil
}

// volumes returns the directories behind a pod's volumes.
func (c *cluster) volumes(name string, pod corev1.PodSpec) (map[string]string, error) {
	group := int(*pod.SecurityContext.FSGroup)
	all := map[string]string{}
	for _, v := range pod.Volumes {
		if v.PersistentVolumeClaim != nil {
			dir := c.volume(v.PersistentVolumeClaim.ClaimName)
			all[v.Name] = dir
			if _, err := os.Stat(dir); err == nil {
				continue
			}
			// Like a new disk.
			if err := errors.Join(os.MkdirAll(dir, 0o755), os.Mkdir(filepath.Join(dir, "lost+found"), 0o700), share(dir, group)); err != nil {
				return nil, err
			}
			continue
		}
		dir, err := os.MkdirTemp(c.dir, name+"-"+v.Name+"-")
		if err != nil {
			return nil, err
		}
		all[v.Name] = dir
		if v.Secret != nil {
			err = c.fill(dir, v.Secret, group)
		}
		if err := errors.Join(err, share(dir, group)); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// volume returns the directory of a claim.
func (c *cluster) volume(claim string) string { return filepath.Join(c.dir, "volumes", claim) }

// share gives a directory to a pod's group, as fsGroup does.
func share(dir string, group int) error {
	return errors.Join(os.Chown(dir, 0, group), os.Chmod(dir, 0o775|os.ModeSetgid))
}

func (c *cluster) fill(dir string, from *corev1.SecretVolumeSource, group int) error {
	files, ok := c.secrets[from.SecretName]
	if !ok {
		return fmt.Errorf("there is no secret %s", from.SecretName)
	}
	for name, text := range files {
		file := filepath.Join(dir, name)
		mode := os.FileMode(*from.DefaultMode)
		if err := errors.Join(os.WriteFile(file, []byte(text), mode), os.Chown(file, 0, group)); err != nil {
			return err
		}
	}
	return nil
}

// running returns the pods in the order of their ordinals.
func (c *cluster) running() []*pod {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.pods)
}

// awaitReady waits until the pods are ready, and DNS has their addresses.
func (c *cluster) awaitReady(pods ...*pod) {
	c.t.Helper()
	for _, p := range pods {
		if err := harness.Poll(c.t, p.name+" to be ready", func() error {
			if since := p.ready.Load(); since != nil && time.Since(*since) >= nameDelay {
				return nil
			}
			select {
			case <-p.exited:
				return harness.Final(fmt.Errorf("it ended: %v", p.process.ProcessState))
			default:
				return errors.New("it is not")
			}
		}); err != nil {
			_, why := c.ask(http.MethodGet, c.hostOf(p), "/readyz", "") // the probe gets no details
			c.t.Fatalf("%v: %v", err, why)
		}
	}
}
