//go:build long && linux

package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/apps/keyval/robustness/process"
)

// TestControlPlane writes objects through a real control plane while the store's leader is killed, and
// then while the next leader is cut off. KEYVAL_TEST_MATRIX=full does so four times, and cuts off a
// follower every other time.
func TestControlPlane(t *testing.T) {
	t.Parallel()
	bin := kubernetesPrograms(t)
	rounds := 1
	if os.Getenv("KEYVAL_TEST_MATRIX") == "full" {
		rounds = 4
	}
	s := startStore(t)
	p := startControlPlane(t, bin, s.Endpoints())
	watched := startInformers(p)
	w := startWriters(p)
	createObject(w, p.CoreV1().Nodes(), newNode())
	p.await("the first pod to be scheduled", p.anyPodScheduled)

	for round := range rounds {
		s.killLeader(w)
		s.isolate(w, (s.leader()+round%2)%nodes)
	}
	p.await("200 ConfigMaps", func(context.Context) error {
		if objects, _ := w.configMaps.read(); len(objects) < 200 {
			return fmt.Errorf("there are %d", len(objects))
		}
		return nil
	})
	w.stop()

	w.checkAcknowledged()
	checkWatches := func() {
		for _, r := range watched {
			p.await("the informer of "+r.name+" and each node to agree with a fresh list", func(ctx context.Context) error {
				return r.compare(ctx, s)
			})
		}
	}
	// The ReplicaSet controller ignores a set while it expects an event, and an informer that lists again
	// can skip one. A lost event of the store would leave the API server's cache wrong, and fail
	// checkWatches. If that passes, a stuck controller gets a fresh start.
	deployments, _ := w.deployments.read()
	began, restarted := time.Now(), false
	p.await("each Deployment to have its pods, and no others to remain", func(ctx context.Context) error {
		err := p.comparePods(ctx, deployments)
		if err != nil && !restarted && time.Since(began) > time.Minute {
			checkWatches()
			t.Logf("restarting the controllers, which are stuck although the API server agrees with the store: %v", err)
			p.running[controllerManager].Kill()
			p.runControllers()
			restarted = true
		}
		return err
	})
	checkWatches()
}

const nodes = 3

// A store is a keyval cluster that can lose nodes.
type store struct {
	*fleet.Cluster
	t       *testing.T
	network *process.Network   // between the nodes; clients still reach one that is cut off
	clients []*clientv3.Client // one for each node
}

func startStore(t *testing.T) *store {
	t.Helper()
	s := &store{t: t, Cluster: harness.NewCluster(t, nodes), network: process.NewNetwork(func(err error) { t.Error(err) })}
	for _, n := range s.Nodes {
		n.AdvertisedHTTP, n.AdvertisedRaft = harness.Addr(t), harness.Addr(t)
	}
	t.Cleanup(s.network.Close) // before its addresses are released
	for _, n := range s.Nodes {
		if err := s.network.Add(n); err != nil {
			t.Fatal(err)
		}
	}
	s.Configure([]string{program})
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, endpoint := range s.Endpoints() {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = client.Close() })
		s.clients = append(s.clients, client)
	}
	return s
}

func (s *store) leader() int {
	s.t.Helper()
	leader, err := s.Leader(s.t.Context())
	if err != nil {
		s.t.Fatalf("want a leader: %v", err)
	}
	return leader
}

// killLeader kills the leader, and restarts it when writes have continued without it.
func (s *store) killLeader(w *writers) {
	s.t.Helper()
	leader := s.leader()
	s.Kill(leader)
	w.awaitProgress("after the leader was killed")
	if err := s.Restart(s.t.Context(), leader); err != nil {
		s.t.Fatalf("want node %d to restart: %v", leader, err)
	}
	w.awaitProgress("after the restart")
}

// isolate cuts a node off until it has noticed and writes have continued without it. The API server
// still sends requests to it.
func (s *store) isolate(w *writers, node int) {
	s.t.Helper()
	cuts := map[[2]string]process.Link{}
	for _, other := range s.Nodes {
		cuts[[2]string{s.Nodes[node].ID, other.ID}] = process.Link{Cut: true}
		cuts[[2]string{other.ID, s.Nodes[node].ID}] = process.Link{Cut: true}
	}
	s.network.Set(cuts)
	w.await(fmt.Sprintf("node %d to have no leader while it is cut off", node), func(ctx context.Context) error {
		status, err := s.clients[node].Status(ctx, s.Endpoints()[node])
		if err == nil && status.Leader != 0 {
			return fmt.Errorf("its leader is %x", status.Leader)
		}
		return err
	})
	w.awaitProgress("while a node is cut off")
	s.network.Set(nil)
	w.awaitProgress("after the cut")
}

// newNode returns a node with room for all pods.
func newNode() *corev1.Node {
	room := corev1.ResourceList{corev1.ResourcePods: resource.MustParse("10000")}
	return &corev1.Node{
		Name:   "node",
		Status: corev1.NodeStatus{Capacity: room, Allocatable: room},
	}
}

func (p *controlPlane) anyPodScheduled(ctx context.Context) error {
	list, err := p.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName!="})
	if err == nil && len(list.Items) == 0 {
		return errors.New("no pod has a node")
	}
	return err
}

// checkAcknowledged checks that fresh lists show exactly what the API server has acknowledged.
func (w *writers) checkAcknowledged() {
	w.t.Helper()
	configMaps, deployments := map[string]string{}, map[string]string{}
	w.await("lists of ConfigMaps and Deployments", func(ctx context.Context) error {
		c, errC := w.CoreV1().ConfigMaps(namespace).List(ctx, metav1.ListOptions{})
		d, errD := w.AppsV1().Deployments(namespace).List(ctx, metav1.ListOptions{})
		if err := errors.Join(errC, errD); err != nil {
			return err
		}
		for _, item := range c.Items {
			configMaps[item.Name] = describeConfigMap(&item)
		}
		for _, item := range d.Items {
			deployments[item.Name] = describeDeployment(&item)
		}
		return nil
	})
	check := func(kind string, got map[string]string, l *ledger) {
		want, changes := l.read()
		if err := compare(got, want); err != nil {
			w.t.Fatalf("want the %s that the API server acknowledged; %v", kind, err)
		}
		w.t.Logf("%d %s remain after %d acknowledged changes", len(want), kind, changes)
	}
	check("ConfigMaps", configMaps, &w.configMaps)
	check("Deployments", deployments, &w.deployments)
}

// comparePods returns an error unless the pods are those of the deployments, and all are scheduled.
// It completes the deletion of a pod that is terminating.
func (p *controlPlane) comparePods(ctx context.Context, deployments map[string]string) error {
	list, err := p.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	counts, images, got := map[string]int{}, map[string]string{}, map[string]string{}
	for _, pod := range list.Items {
		app, image := pod.Labels["app"], pod.Spec.Containers[0].Image
		if pod.DeletionTimestamp != nil {
			// The API server marks a pod and then deletes it. If a fault comes between the two writes,
			// controllers leave the second to the kubelet, so the test does it.
			err := p.CoreV1().Pods(namespace).Delete(ctx, pod.Name, *metav1.NewDeleteOptions(0))
			return errors.Join(fmt.Errorf("%s is terminating", pod.Name), err)
		}
		if pod.Spec.NodeName == "" {
			return fmt.Errorf("%s is not scheduled", pod.Name)
		}
		if counts[app] > 0 && images[app] != image {
			return fmt.Errorf("%s has pods of %s and of %s", app, images[app], image)
		}
		counts[app]++
		images[app], got[app] = image, describePods(counts[app], image)
	}
	return compare(got, deployments)
}

// A watchedResource is a kind of object with an informer that runs during all faults.
type watchedResource struct {
	name     string
	client   cache.Getter
	informer cache.SharedIndexInformer
}

func startInformers(p *controlPlane) []watchedResource {
	factory := informers.NewSharedInformerFactoryWithOptions(p.Clientset, 0, informers.WithNamespace(namespace))
	core, apps := p.CoreV1().RESTClient(), p.AppsV1().RESTClient()
	watched := []watchedResource{
		{"configmaps", core, factory.Core().V1().ConfigMaps().Informer()},
		{"pods", core, factory.Core().V1().Pods().Informer()},
		{"deployments", apps, factory.Apps().V1().Deployments().Informer()},
		{"replicasets", apps, factory.Apps().V1().ReplicaSets().Informer()},
	}
	factory.Start(p.t.Context().Done())
	p.t.Cleanup(factory.Shutdown)
	return watched
}

// compare returns an error unless the informer and each node have the objects of a fresh list, at the
// same resourceVersions. It asks the nodes because the API server answers the list from its cache.
func (r watchedResource) compare(ctx context.Context, s *store) error {
	list, err := r.client.Get().Namespace(namespace).Resource(r.name).Do(ctx).Get()
	if err != nil {
		return err
	}
	items, err := meta.ExtractList(list)
	if err != nil {
		return err
	}
	want := resourceVersions(items)
	if err := compare(resourceVersions(r.informer.GetStore().List()), want); err != nil {
		return fmt.Errorf("in the informer, %w", err)
	}
	prefix := "/registry/" + r.name + "/" + namespace + "/"
	for node, client := range s.clients {
		answer, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithSerializable())
		if err != nil {
			return fmt.Errorf("node %d: %w", node, err)
		}
		got := map[string]string{}
		for _, kv := range answer.Kvs {
			got[strings.TrimPrefix(string(kv.Key), prefix)] = strconv.FormatInt(kv.ModRevision, 10)
		}
		if err := compare(got, want); err != nil {
			return fmt.Errorf("on node %d, %w", node, err)
		}
	}
	return nil
}

// resourceVersions returns the resourceVersion of each object by name.
func resourceVersions[T any](objects []T) map[string]string {
	versions := map[string]string{}
	for _, object := range objects {
		o := any(object).(metav1.Object)
		versions[o.GetName()] = o.GetResourceVersion()
	}
	return versions
}
