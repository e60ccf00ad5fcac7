//go:build long && linux

package kubernetes

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

var megabytes = flag.Int("megabytes", 0, "size of the data that TestMove moves")

// TestMove moves a control plane from etcd to keyval and back, as docs/etcd.md describes, and
// logs for how long it could not write.
func TestMove(t *testing.T) {
	if *megabytes == 0 {
		t.Skip("it takes minutes: run make etcd-move")
	}
	c := startKubeadm(t, etcdImage)
	first := c.machines[0]
	c.fill(*megabytes)
	ids := first.awaitVoters(3)
	check := func(want map[string]string, added string, revision uint64) {
		t.Helper()
		got, at := c.configMaps()
		delete(got, added)
		if err := compare(got, want); err != nil || at <= revision {
			t.Fatalf("the revision went from %d to %d: %v", revision, at, err)
		}
	}

	// The API server keeps running.
	want, revision := c.configMaps()
	began := time.Now()
	c.stopStore()
	c.startStore(keyvalImage)
	c.createConfigMap("on-keyval")
	toKeyval := time.Since(began)
	first.stopPod("kube-apiserver")
	first.startAPIServer()
	check(want, "on-keyval", revision)
	if err := compare(first.awaitVoters(3), ids); err != nil {
		t.Errorf("the members' ids: %v", err)
	}

	want, revision = c.configMaps()
	began = time.Now()
	first.stopPod("kube-apiserver")
	c.restore(first.saveSnapshot(), etcdImage)
	first.startAPIServer()
	c.createConfigMap("on-etcd")
	toEtcd := time.Since(began)
	check(want, "on-etcd", revision)

	t.Logf("moved %d MB in %d objects: to keyval in %.0f s, back to etcd in %.0f s", *megabytes, len(want), toKeyval.Seconds(), toEtcd.Seconds())
}

// fill creates ConfigMaps of 50 kB that cannot be compressed.
func (c *kubeadmCluster) fill(megabytes int) {
	c.t.Helper()
	const size, writers = 50_000, 8
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Hour)
	defer cancel()
	errs := make([]error, writers)
	var writing sync.WaitGroup
	for w := range writers {
		writing.Go(func() {
			data := make([]byte, size)
			for i := w; i < megabytes*1_000_000/size && errs[w] == nil; {
				_, _ = rand.Read(data) // which never fails
				_, err := c.CoreV1().ConfigMaps(namespace).Create(ctx, newConfigMap(fmt.Sprint("data-", i), data), metav1.CreateOptions{})
				switch {
				case err == nil || apierrors.IsAlreadyExists(err):
					i += writers
				case ctx.Err() != nil:
					errs[w] = err
				default: // a busy etcd times out
					time.Sleep(time.Second)
				}
			}
		})
	}
	writing.Wait()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}
