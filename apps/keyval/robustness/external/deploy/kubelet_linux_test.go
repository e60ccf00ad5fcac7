//go:build long

package deploy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/forkbikash/keyval/core/tick"
)

const (
	machine      = "worker-7" // as in the page's repair.yaml
	objects      = "/api/v1/namespaces/" + namespace + "/"
	syncInterval = 500 * time.Millisecond
	restartDelay = 30 * time.Second
)

// A kubelet runs the pods of one namespace. It also stands in for the scheduler, the storage and the
// services' proxy. Every image is the program under test.
type kubelet struct {
	*controlPlane
	workers sync.WaitGroup

	mu         sync.Mutex           // also guards the cluster's addresses and secrets
	containers map[string]*pod      // the latest of each pod, by the pod's name
	claims     map[string]types.UID // the claim that each volume was created for
}

func startKubelet(cp *controlPlane) {
	t := cp.c.t
	k := &kubelet{controlPlane: cp, containers: map[string]*pod{}, claims: map[string]types.UID{}}
	node := corev1.Node{Name: machine}
	node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: gateway}}
	if err := errors.Join(k.serve(), k.call(http.MethodPost, "/api/v1/nodes", node, nil)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.workers.Wait)
	k.workers.Go(func() {
		for known := map[types.UID]context.CancelFunc{}; tick.Sleep(t.Context(), syncInterval); {
			k.note("the kubelet", k.sync(known))
		}
	})
}

// note logs an error that Kubernetes would report as an event.
func (k *kubelet) note(name string, err error) {
	if err != nil && k.c.t.Context().Err() == nil {
		k.c.t.Logf("%s: %v", name, err)
	}
}

// sync starts a worker for each new pod, cancels those of deleted pods, and points each service's name
// to a ready pod.
func (k *kubelet) sync(known map[types.UID]context.CancelFunc) error {
	var pods corev1.PodList
	var services corev1.ServiceList
	if err := errors.Join(k.call(http.MethodGet, objects+"pods", nil, &pods), k.call(http.MethodGet, objects+"services", nil, &services)); err != nil {
		return err
	}
	wanted := map[types.UID]bool{}
	for _, o := range pods.Items {
		wanted[o.UID] = o.DeletionTimestamp == nil
		if known[o.UID] == nil {
			ctx, cancel := context.WithCancel(k.c.t.Context())
			known[o.UID] = cancel
			k.workers.Go(func() { k.runPod(ctx, &o) })
		}
		if p := k.container(o.Name); p != nil && p.ready.Load() != nil && !p.leaving.Load() {
			for _, s := range services.Items {
				if labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(o.Labels)) {
					k.c.names.put(s.Name, p.ip)
				}
			}
		}
	}
	for uid, cancel := range known {
		if !wanted[uid] {
			cancel()
		}
	}
	return nil
}

func (k *kubelet) container(name string) *pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.containers[name]
}

// runPod runs a pod's containers in order. When ctx ends, it stops them and completes the pod's deletion.
func (k *kubelet) runPod(ctx context.Context, o *corev1.Pod) {
	defer func() {
		<-ctx.Done()
		now := metav1.DeleteOptions{GracePeriodSeconds: new(int64(0)), Preconditions: &metav1.Preconditions{UID: &o.UID}}
		_ = k.call(http.MethodDelete, objects+"pods/"+o.Name, now, nil) // a pod that was not running is gone already
	}()
	volumes, err := k.admit(o)
	k.note(o.Name+" is pending", err)
	for ; err != nil; volumes, err = k.admit(o) {
		if !tick.Sleep(ctx, syncInterval) {
			return
		}
	}
	phase := corev1.PodSucceeded
	for _, one := range slices.Concat(o.Spec.InitContainers, o.Spec.Containers) {
		if err := k.runContainer(ctx, o, one, volumes); err != nil {
			k.note(o.Name, err)
			phase = corev1.PodFailed
			break
		}
	}
	k.report(o, phase, false)
}

// admit binds a pod to the machine once its claims, secrets and ConfigMaps exist, and returns its volumes.
func (k *kubelet) admit(o *corev1.Pod) (map[string]string, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var err error
	for _, v := range o.Spec.Volumes {
		if v.Secret != nil {
			err = errors.Join(err, k.loadSecret(v.Secret.SecretName))
		} else if v.PersistentVolumeClaim != nil {
			err = errors.Join(err, k.provision(v.PersistentVolumeClaim.ClaimName))
		}
	}
	for _, from := range o.Spec.Containers[0].EnvFrom {
		err = errors.Join(err, k.loadSecret(from.SecretRef.Name))
	}
	for i := range o.Spec.Containers[0].Env {
		err = errors.Join(err, k.loadVariable(&o.Spec.Containers[0].Env[i]))
	}
	if err == nil && o.Spec.NodeName == "" {
		err = k.bind(o)
	}
	if err != nil {
		return nil, err
	}
	if len(o.Spec.Containers[0].EnvFrom) > 0 { // the archive's pods
		o.Spec = k.c.withBucket(o.Spec)
	}
	return k.c.volumes(o.Name, o.Spec)
}

func (k *kubelet) loadSecret(name string) error {
	var secret corev1.Secret
	err := k.call(http.MethodGet, objects+"secrets/"+name, nil, &secret)
	k.c.secrets[name] = map[string]string{}
	for key, value := range secret.Data {
		k.c.secrets[name][key] = string(value)
	}
	return err
}

// loadVariable replaces a reference to a ConfigMap with its value.
func (k *kubelet) loadVariable(e *corev1.EnvVar) error {
	if e.ValueFrom == nil || e.ValueFrom.ConfigMapKeyRef == nil {
		return nil
	}
	from := e.ValueFrom.ConfigMapKeyRef
	var m corev1.ConfigMap
	if err := k.call(http.MethodGet, objects+"configmaps/"+from.Name, nil, &m); err != nil {
		return err
	}
	e.Value, e.ValueFrom = m.Data[from.Key], nil
	return nil
}

// provision makes sure that a new claim does not get the files of an earlier one with its name.
func (k *kubelet) provision(name string) error {
	var claim corev1.PersistentVolumeClaim
	if err := k.call(http.MethodGet, objects+"persistentvolumeclaims/"+name, nil, &claim); err != nil {
		return err
	}
	if claim.DeletionTimestamp != nil {
		return fmt.Errorf("the claim %s is being deleted", name)
	}
	if k.claims[name] == claim.UID {
		return nil
	}
	k.claims[name] = claim.UID
	return os.RemoveAll(k.c.volume(name))
}

func (k *kubelet) bind(o *corev1.Pod) error {
	var node corev1.Node
	if err := k.call(http.MethodGet, "/api/v1/nodes/"+machine, nil, &node); err != nil {
		return err
	}
	if node.Spec.Unschedulable {
		return errors.New("the machine is cordoned")
	}
	binding := corev1.Binding{Name: o.Name, UID: o.UID, Target: corev1.ObjectReference{Name: machine}}
	return k.call(http.MethodPost, objects+"pods/"+o.Name+"/binding", binding, nil)
}

// runContainer runs a container until it completes or ctx ends, and restarts it as the pod specifies.
func (k *kubelet) runContainer(ctx context.Context, o *corev1.Pod, one corev1.Container, volumes map[string]string) error {
	one.Image = imageName
	k.mu.Lock()
	p := &pod{name: o.Name, spec: o.Spec, root: filepath.Join(k.c.dir, o.Name), ip: net.IPv4(10, 244, 0, k.c.newHost())}
	p.spec.Containers = []corev1.Container{one}
	err := k.c.prepare(p, volumes)
	k.containers[o.Name] = p
	k.mu.Unlock()
	if err != nil {
		return err
	}
	defer k.c.remove(p)
	if o.Spec.Subdomain != "" {
		defer k.publish(p)()
	}
	for {
		if err := p.run(); err != nil {
			return err
		}
		k.reportReadiness(ctx, o, p)
		if err := k.c.t.Context().Err(); err != nil {
			return err
		}
		if !p.ended() {
			return p.terminate()
		}
		if p.process.ProcessState.Success() && o.Spec.RestartPolicy != corev1.RestartPolicyAlways {
			return nil
		}
		log := p.said.String()
		exit := fmt.Errorf("%v: %s", p.process.ProcessState, log[max(0, len(log)-300):])
		if o.Spec.RestartPolicy == corev1.RestartPolicyNever {
			return exit
		}
		k.note(o.Name, exit)
		p.stop()
		p.probing.Wait()
		p.ready.Store(nil)
		k.report(o, corev1.PodRunning, false)
		if !tick.Sleep(ctx, restartDelay) {
			return ctx.Err()
		}
	}
}

// publish makes a node known to DNS and to the test's clients.
func (k *kubelet) publish(p *pod) (withdraw func()) {
	c, name := k.c, p.name+"."+p.spec.Subdomain
	c.names.put(name, p.ip)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pods = append(c.pods, p)
	slices.SortFunc(c.pods, func(a, b *pod) int { return strings.Compare(a.name, b.name) })
	return func() {
		c.names.put(name, nil)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.pods = slices.DeleteFunc(c.pods, func(other *pod) bool { return other == p })
	}
}

// reportReadiness returns when the container exits or ctx ends.
func (k *kubelet) reportReadiness(ctx context.Context, o *corev1.Pod, p *pod) {
	k.report(o, corev1.PodRunning, false)
	for reported := false; tick.Sleep(ctx, 100*time.Millisecond) && !p.ended(); {
		if ready := p.container().ReadinessProbe == nil || p.ready.Load() != nil; ready != reported {
			k.report(o, corev1.PodRunning, ready)
			reported = ready
		}
	}
}

func (k *kubelet) report(o *corev1.Pod, phase corev1.PodPhase, ready bool) {
	condition := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: metav1.Now()}
	if ready {
		condition.Status = corev1.ConditionTrue
	}
	patch := map[string]any{
		"metadata": map[string]any{"uid": o.UID},
		"status":   corev1.PodStatus{Phase: phase, Conditions: []corev1.PodCondition{condition}},
	}
	k.note(o.Name, k.call(http.MethodPatch, objects+"pods/"+o.Name+"/status", patch, nil))
}
