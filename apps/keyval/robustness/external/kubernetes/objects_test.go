//go:build long && linux

package kubernetes

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const namespace = metav1.NamespaceDefault

// writers create, change and delete objects through an API server, and record what it acknowledges.
// Each object has one writer, which repeats a request until it succeeds.
type writers struct {
	*controlPlane
	configMaps, deployments ledger

	stopping atomic.Bool
	running  sync.WaitGroup
}

// A ledger is what the API server has acknowledged for one kind of object.
type ledger struct {
	mu      sync.Mutex
	objects map[string]string // a description of each by name
	changes int
}

// record notes a change of an object. An empty description is its deletion.
func (l *ledger) record(name, description string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changes++
	if l.objects[name] = description; description == "" {
		delete(l.objects, name)
	}
}

func (l *ledger) read() (objects map[string]string, changes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.objects), l.changes
}

func describeConfigMap(c *corev1.ConfigMap) string { return c.Data["value"] }

func describeDeployment(d *appsv1.Deployment) string {
	return describePods(int(*d.Spec.Replicas), d.Spec.Template.Spec.Containers[0].Image)
}

func describePods(n int, image string) string { return fmt.Sprintf("%d pods of %s", n, image) }

func startWriters(p *controlPlane) *writers {
	w := &writers{controlPlane: p}
	w.configMaps.objects, w.deployments.objects = map[string]string{}, map[string]string{}
	p.t.Cleanup(w.running.Wait)
	start := func(writers int, pause time.Duration, write func(name string, keep bool)) {
		for writer := range writers {
			w.running.Go(func() {
				for i := writer; !w.stopping.Load() && p.t.Context().Err() == nil; i++ {
					write(fmt.Sprintf("object-%d-%d", writer, i), i%3 != 0)
					time.Sleep(pause)
				}
			})
		}
	}
	start(8, 200*time.Millisecond, w.writeConfigMap)
	start(2, 2*time.Second, w.writeDeployment)
	return w
}

// stop returns when each writer has finished its current object.
func (w *writers) stop() {
	w.stopping.Store(true)
	w.running.Wait()
}

// awaitProgress waits until the API server has acknowledged more changes of both kinds.
func (w *writers) awaitProgress(when string) {
	w.t.Helper()
	_, configMaps := w.configMaps.read()
	_, deployments := w.deployments.read()
	w.await("writes "+when, func(context.Context) error {
		_, c := w.configMaps.read()
		_, d := w.deployments.read()
		if c -= configMaps; c < 50 || d-deployments < 3 {
			return fmt.Errorf("only %d changes of ConfigMaps and %d of Deployments were acknowledged", c, d-deployments)
		}
		return nil
	})
}

// retry repeats a request until it succeeds, and reports whether it did. The request is told whether
// an attempt has failed before, which may have taken effect.
func (w *writers) retry(what string, request func(ctx context.Context, repeated bool) error) bool {
	began := time.Now()
	for attempt := 0; w.t.Context().Err() == nil; attempt++ {
		// A node that is cut off answers late, so the first attempts are short.
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Duration(1+attempt/2)*time.Second)
		err := request(ctx, attempt > 0)
		cancel()
		if err == nil {
			return true
		}
		if time.Since(began) > patience {
			w.t.Errorf("want to %s; after %s: %v", what, patience, err)
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	return false
}

// objectClient is the part of a typed client that writers use for all kinds.
type objectClient[T any] interface {
	Create(context.Context, T, metav1.CreateOptions) (T, error)
	Get(context.Context, string, metav1.GetOptions) (T, error)
	Update(context.Context, T, metav1.UpdateOptions) (T, error)
	Delete(context.Context, string, metav1.DeleteOptions) error
}

// createObject reports whether the object exists, and whether the first attempt created it. If not,
// the object must stay: a delayed attempt could create it again after its deletion.
func createObject[T metav1.Object](w *writers, client objectClient[T], object T) (ok, deletable bool) {
	ok = w.retry("create "+object.GetName(), func(ctx context.Context, repeated bool) error {
		deletable = !repeated
		_, err := client.Create(ctx, object, metav1.CreateOptions{})
		if !apierrors.IsAlreadyExists(err) {
			return err
		}
		if !repeated {
			w.t.Errorf("want the first attempt to create %s, got: %v", object.GetName(), err)
		}
		return nil
	})
	return ok, deletable
}

// updateObject changes an object at its current resourceVersion, so that a delayed attempt cannot
// overwrite a later change.
func updateObject[T any](w *writers, client objectClient[T], name string, change func(T)) bool {
	return w.retry("update "+name, func(ctx context.Context, _ bool) error {
		object, err := client.Get(ctx, name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			w.t.Errorf("want %s, whose creation was acknowledged, got: %v", name, err)
			return nil
		} else if err != nil {
			return err
		}
		change(object)
		_, err = client.Update(ctx, object, metav1.UpdateOptions{})
		return err
	})
}

func deleteObject[T any](w *writers, client objectClient[T], name string) bool {
	return w.retry("delete "+name, func(ctx context.Context, repeated bool) error {
		err := client.Delete(ctx, name, metav1.DeleteOptions{})
		if !apierrors.IsNotFound(err) {
			return err
		}
		if !repeated {
			w.t.Errorf("want the first attempt to delete %s, got: %v", name, err)
		}
		return nil
	})
}

// writeConfigMap creates and updates a ConfigMap, and deletes it unless keep is set.
func (w *writers) writeConfigMap(name string, keep bool) {
	client := w.CoreV1().ConfigMaps(namespace)
	ok, deletable := createObject(w, client, &corev1.ConfigMap{
		Name: name, Data: map[string]string{"value": "created"},
	})
	if !ok {
		return
	}
	w.configMaps.record(name, "created")
	if updateObject(w, client, name, func(c *corev1.ConfigMap) { c.Data["value"] = "updated" }) {
		w.configMaps.record(name, "updated")
	}
	if !keep && deletable && deleteObject(w, client, name) {
		w.configMaps.record(name, "")
	}
}

// writeDeployment creates and scales a Deployment, gives it another image, and deletes it unless keep
// is set.
func (w *writers) writeDeployment(name string, keep bool) {
	client := w.AppsV1().Deployments(namespace)
	ok, deletable := createObject(w, client, newDeployment(name, 2, "first"))
	if !ok {
		return
	}
	w.deployments.record(name, describePods(2, "first"))
	if updateObject(w, client, name, func(d *appsv1.Deployment) { *d.Spec.Replicas = 4 }) {
		w.deployments.record(name, describePods(4, "first"))
	}
	if updateObject(w, client, name, func(d *appsv1.Deployment) { d.Spec.Template.Spec.Containers[0].Image = "second" }) {
		w.deployments.record(name, describePods(4, "second"))
	}
	if !keep && deletable && deleteObject(w, client, name) {
		w.deployments.record(name, "")
	}
}

// newDeployment returns a Deployment that needs no kubelet: it replaces pods without waiting for new
// ones to be ready, and they are deleted without a grace period.
func newDeployment(name string, replicas int32, image string) *appsv1.Deployment {
	labels := map[string]string{"app": name}
	return &appsv1.Deployment{
		Name: name,
		Spec: appsv1.DeploymentSpec{
			Replicas: &replicas,
			Selector: &metav1.LabelSelector{MatchLabels: labels},
			Strategy: appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType},
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: labels},
				Spec: corev1.PodSpec{
					Containers:                    []corev1.Container{{Name: "main", Image: image}},
					TerminationGracePeriodSeconds: new(int64(0)),
				},
			},
		},
	}
}
