//go:build long && linux

package kubernetes

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// etcdTools returns the directory with etcdctl and etcdutl.
func etcdTools(t *testing.T) string {
	t.Helper()
	return filepath.Dir(harness.NeedEtcdTool(t, "etcdctl"))
}

// saveSnapshot runs the usual backup job against the machine's member, and returns the file.
func (m *machine) saveSnapshot() string {
	m.p.t.Helper()
	pki, file := filepath.Join(m.root, "etc/kubernetes/pki/etcd"), filepath.Join(m.p.dir, "backup.db")
	m.wait(m.start(filepath.Join(m.p.tools, "etcdctl"), "--endpoints=https://127.0.0.1:2379", "--dial-timeout="+patience.String(),
		"--cacert="+pki+"/ca.crt", "--cert="+pki+"/healthcheck-client.crt", "--key="+pki+"/healthcheck-client.key",
		"snapshot", "save", file))
	m.wait(m.start(filepath.Join(m.p.tools, "etcdutl"), "snapshot", "status", file))
	return file
}

// restore stops the store, replaces each member's data with a snapshot, and starts the image on it.
func (c *kubeadmCluster) restore(snapshot string, to image, flags ...string) {
	c.t.Helper()
	c.stopStore()
	var members []string
	for _, m := range c.machines {
		members = append(members, m.name+"="+m.peerURL())
	}
	var restoring []<-chan result
	for _, m := range c.machines {
		data := filepath.Join(m.root, "var/lib/etcd")
		if err := os.Rename(data, data+".old"); err != nil {
			c.t.Fatal(err)
		}
		restoring = append(restoring, m.start(filepath.Join(c.tools, "etcdutl"), append([]string{
			"snapshot", "restore", snapshot, "--data-dir=" + data, "--name=" + m.name,
			"--initial-advertise-peer-urls=" + m.peerURL(), "--initial-cluster=" + strings.Join(members, ","),
		}, flags...)...))
	}
	for i, m := range c.machines {
		m.wait(restoring[i])
	}
	c.startStore(to)
}

func (m *machine) peerURL() string { return "https://" + m.ip + ":2380" }

func (c *kubeadmCluster) stopStore() {
	for _, m := range c.machines {
		m.stopPod("etcd")
	}
}

// startStore starts an image on all machines, and waits until they form one cluster.
func (c *kubeadmCluster) startStore(store image) {
	c.t.Helper()
	for _, m := range c.machines {
		m.setImage(store)
		m.startPod("etcd")
	}
	for _, m := range c.machines {
		m.awaitProbes()
		m.awaitVoters(len(c.machines))
	}
}

func (c *kubeadmCluster) createConfigMap(name string) {
	c.t.Helper()
	ensure(c, c.CoreV1().ConfigMaps(namespace).Create, newConfigMap(name, []byte(name)))
}

func newConfigMap(name string, data []byte) *corev1.ConfigMap {
	return &corev1.ConfigMap{Name: name, BinaryData: map[string][]byte{"data": data}}
}

// fingerprint identifies one version of a ConfigMap, with its contents.
func fingerprint(c *corev1.ConfigMap) string {
	return fmt.Sprintf("%s at %s with %x", c.UID, c.ResourceVersion, sha256.Sum256(c.BinaryData["data"]))
}

// configMaps returns the fingerprints of all ConfigMaps by name, and the revision of the list. The API
// server answers from its cache, so only one that has restarted shows what the store has.
func (c *kubeadmCluster) configMaps() (all map[string]string, revision uint64) {
	c.t.Helper()
	all = map[string]string{}
	for page := (metav1.ListOptions{Limit: 500}); revision == 0 || page.Continue != ""; {
		c.await("a page of ConfigMaps", func(ctx context.Context) error {
			list, err := c.CoreV1().ConfigMaps(namespace).List(ctx, page)
			if err != nil {
				return err
			}
			for i := range list.Items {
				all[list.Items[i].Name] = fingerprint(&list.Items[i])
			}
			page.Continue, revision = list.Continue, revisionOf(list)
			return nil
		})
	}
	return all, revision
}
