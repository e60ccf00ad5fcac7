//go:build long

package deploy

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// Kubernetes' scheduler places all pods on one or two workers beside a tainted control plane. With the
// production rule, it never puts two on one of three that are drained in turn. The pods do not run, and their
// volumes can follow them.
func TestControllersKeepPodsApart(t *testing.T) {
	r := startKubernetes(t, speeds{probes: 1, dns: 1})
	r.plane.start("kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0")
	const pods = "/api/v1/namespaces/default/pods"
	var template corev1.PodTemplateSpec
	use := func(dir string) {
		template = read(t, dir).set.Spec.Template
		template.Spec.Volumes = append(template.Spec.Volumes, corev1.Volume{Name: "data"})
	}

	addMachine := func(name string) {
		node := corev1.Node{Name: name, Labels: map[string]string{corev1.LabelHostname: name}}
		node.Status.Capacity = corev1.ResourceList{"cpu": resource.MustParse("8"), "memory": resource.MustParse("32Gi"), "pods": resource.MustParse("110")}
		if err := r.plane.call(http.MethodPost, "/api/v1/nodes", node, nil); err != nil {
			t.Fatal(err)
		}
		r.must("kubectl taint node " + name + " node.kubernetes.io/not-ready-")
	}
	// await returns a pod's machine, or "" if it may be pending and the scheduler has found none.
	await := func(name string, mayBePending bool) string {
		var pod corev1.Pod
		harness.Await(t, "the scheduler", func() error {
			err := r.plane.call(http.MethodGet, pods+"/"+name, nil, &pod)
			if err == nil && pod.Spec.NodeName == "" && (!mayBePending || len(pod.Status.Conditions) == 0) {
				return errors.New(name + " has no machine")
			}
			return err
		})
		return pod.Spec.NodeName
	}
	replace := func(name string) {
		r.must("kubectl delete pod " + name + " --force --ignore-not-found")
		pod := corev1.Pod{Name: name, Labels: template.Labels, Spec: template.Spec}
		harness.Await(t, "the service account", func() error { return r.plane.call(http.MethodPost, pods, pod, nil) })
	}
	names := []string{"keyval-0", "keyval-1", "keyval-2"}
	placeAll := func() (machines []string) {
		r.must("kubectl delete pods --all --force")
		for _, name := range names {
			replace(name)
			machines = append(machines, await(name, false))
		}
		return machines
	}

	addMachine("control-plane")
	r.must("kubectl taint node control-plane node-role.kubernetes.io/control-plane:NoSchedule")
	var machines []string
	placeOn := func(workers int) {
		if machines = placeAll(); len(slices.Compact(slices.Sorted(slices.Values(machines)))) != workers {
			t.Fatalf("got the machines %q, want %d", machines, workers)
		}
	}
	use("open")
	for i := range names {
		addMachine(fmt.Sprint("m", i))
		placeOn(i + 1)
	}

	use("testdata/production")
	placeOn(len(names))
	for i, name := range names {
		cordon := fmt.Sprintf("kubectl taint node %s node.kubernetes.io/unschedulable:NoSchedule", machines[i])
		r.must(cordon)
		replace(name)
		if got := await(name, true); got != "" {
			t.Fatalf("%s moved from %s to %s, want it to wait", name, machines[i], got)
		}
		r.must(cordon + "-")
		if got := await(name, false); got != machines[i] {
			t.Fatalf("%s is on %s, want %s", name, got, machines[i])
		}
	}
}
