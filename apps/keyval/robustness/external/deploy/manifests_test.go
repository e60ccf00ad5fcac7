//go:build long

package deploy

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/api/resource"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	"sigs.k8s.io/yaml"
)

// manifests are the objects that kubectl apply -k creates from a directory, or helm from the chart.
type manifests struct {
	set      appsv1.StatefulSet
	services []*corev1.Service
	budget   policyv1.PodDisruptionBudget
	policy   networkingv1.NetworkPolicy
	backup   batchv1.CronJob
	backups  corev1.PersistentVolumeClaim
	archiver appsv1.Deployment
	rules    map[string]any
}

func read(t *testing.T, dir string) *manifests {
	t.Helper()
	return decode(t, kustomize(t, dir))
}

// kustomize builds a directory of deploy/kubernetes.
func kustomize(t *testing.T, dir string) []*resource.Resource {
	t.Helper()
	all, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), "../../../../../deploy/kubernetes/"+dir)
	if err != nil {
		t.Fatal(err)
	}
	return all.Resources()
}

// decode rejects fields that the API does not have.
func decode(t *testing.T, all []*resource.Resource) *manifests {
	t.Helper()
	m := new(manifests)
	for _, r := range all {
		text, err := r.AsYAML()
		if err != nil {
			t.Fatal(err)
		}
		what := r.GetApiVersion() + " " + r.GetKind()
		to := m.place(what)
		if to == nil {
			t.Fatalf("the tests do not know %s", what)
		}
		if err := yaml.UnmarshalStrict(text, to); err != nil {
			t.Fatalf("%s %s: %v", what, r.GetName(), err)
		}
	}
	return m
}

func (m *manifests) place(what string) any {
	switch what {
	case "apps/v1 StatefulSet":
		return &m.set
	case "v1 Service":
		m.services = append(m.services, new(corev1.Service))
		return m.services[len(m.services)-1]
	case "policy/v1 PodDisruptionBudget":
		return &m.budget
	case "networking.k8s.io/v1 NetworkPolicy":
		return &m.policy
	case "apps/v1 Deployment":
		return &m.archiver
	case "batch/v1 CronJob":
		return &m.backup
	case "v1 PersistentVolumeClaim":
		return &m.backups
	case "v1 ConfigMap":
		return new(corev1.ConfigMap)
	case "v1 Secret":
		return new(corev1.Secret)
	case "monitoring.coreos.com/v1 PodMonitor":
		return new(map[string]any)
	case "monitoring.coreos.com/v1 PrometheusRule":
		return &m.rules
	}
	return nil
}

// codeBlocks returns the code in a language between a heading and the next, in the page on the manifests or that on the chart.
func codeBlocks(t *testing.T, heading, language string) (all []string) {
	t.Helper()
	var text []byte
	for _, page := range []string{"kubernetes.md", "helm.md"} {
		more, err := os.ReadFile("../../../../../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, more...)
	}
	parts := strings.Split(string(text), "## "+heading+"\n")
	if len(parts) != 2 {
		t.Fatalf("got %d headings %q, want one", len(parts)-1, heading)
	}
	section, _, _ := strings.Cut(parts[1], "\n##")
	for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		all = append(all, m[1])
	}
	if all == nil {
		t.Fatalf("the manual has no %s under %q", language, heading)
	}
	return all
}

// repairPod returns the manual's repair.yaml.
func repairPod(t *testing.T) (pod corev1.Pod) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte(codeBlocks(t, "Rejoin a node", "yaml")[0]), &pod); err != nil {
		t.Fatal(err)
	}
	return pod
}

// Every reference between objects resolves. The API itself does not check that.
func TestManifestReferencesResolve(t *testing.T) {
	for _, dir := range []string{"open", "secured", "testdata/metrics"} {
		t.Run(dir, func(t *testing.T) { read(t, dir).checkReferences(t) })
	}
}

func (m *manifests) checkReferences(t *testing.T) {
	pod := m.set.Spec.Template
	ports := map[intstr.IntOrString]bool{}
	for _, p := range pod.Spec.Containers[0].Ports {
		ports[intstr.FromString(p.Name)] = true
	}
	selects := func(what string, s *metav1.LabelSelector) {
		t.Helper()
		by, err := metav1.LabelSelectorAsSelector(s)
		if err != nil || by.Empty() || !by.Matches(labels.Set(pod.Labels)) {
			t.Errorf("%s does not select the nodes: %v, %v", what, by, err)
		}
	}
	selects("the StatefulSet", m.set.Spec.Selector)
	selects("the disruption budget", m.budget.Spec.Selector)
	selects("the network policy", &m.policy.Spec.PodSelector)
	for _, s := range pod.Spec.TopologySpreadConstraints {
		selects("the spread over "+s.TopologyKey, s.LabelSelector)
	}
	for _, s := range m.services {
		selects("service "+s.Name, &metav1.LabelSelector{MatchLabels: s.Spec.Selector})
		for _, p := range s.Spec.Ports {
			if !ports[p.TargetPort] {
				t.Errorf("service %s leads to port %s, which nodes do not have", s.Name, p.TargetPort.String())
			}
		}
		if s.Name == m.set.Spec.ServiceName && (s.Spec.ClusterIP != corev1.ClusterIPNone || !s.Spec.PublishNotReadyAddresses) {
			t.Errorf("service %s does not give nodes a name from the start", s.Name)
		}
	}
	for _, rule := range m.policy.Spec.Ingress {
		for _, p := range rule.Ports {
			if !ports[*p.Port] {
				t.Errorf("the network policy lets in port %s, which nodes do not have", p.Port.String())
			}
		}
	}
	if !slices.ContainsFunc(m.services, func(s *corev1.Service) bool { return s.Name == m.set.Spec.ServiceName }) {
		t.Errorf("there is no service %s", m.set.Spec.ServiceName)
	}
}

// dnsTTL is how long Kubernetes' DNS caches an answer by default.
const dnsTTL = 30 * time.Second

// A node must not stop while the others still have the old address of the one before it.
func TestStoppingNodeOutlastsDNSCaches(t *testing.T) {
	pod := read(t, "open").set.Spec.Template.Spec
	sleep, grace := pod.Containers[0].Lifecycle.PreStop.Sleep.Seconds, *pod.TerminationGracePeriodSeconds
	if time.Duration(sleep)*time.Second < dnsTTL || grace < sleep+30 {
		t.Errorf("got a preStop of %d s and a grace period of %d s, want %v and 30 s more", sleep, grace, dnsTTL)
	}
}

// Kubernetes begins a rollout even if a pod is down.
func TestUpgradesCheckAllMembersFirst(t *testing.T) {
	const check = "kubectl rollout status statefulset/keyval --timeout=30s &&\n  kubectl exec keyval-0 -- keyval status -all &&\n"
	for _, heading := range []string{"Upgrade", "Upgrade with Helm"} {
		for _, script := range codeBlocks(t, heading, "bash") {
			if !strings.HasPrefix(script, check) {
				t.Errorf("%s: got\n%swant it to begin with\n%s", heading, script, check)
			}
		}
	}
}

// This checks the settings that a restricted namespace requires, and the simulated pods do not enforce.
func TestPodsHaveNoPrivileges(t *testing.T) {
	archive := read(t, "archive")
	for name, pod := range map[string]corev1.PodSpec{
		"open":           read(t, "open").set.Spec.Template.Spec,
		"secured":        read(t, "secured").set.Spec.Template.Spec,
		"backup":         read(t, "backup").backup.Spec.JobTemplate.Spec.Template.Spec,
		"backup-secured": read(t, "backup-secured").backup.Spec.JobTemplate.Spec.Template.Spec,
		"archiver":       archive.archiver.Spec.Template.Spec,
		"verification":   archive.backup.Spec.JobTemplate.Spec.Template.Spec,
		"repair":         repairPod(t).Spec,
	} {
		t.Run(name, func(t *testing.T) {
			if !*pod.SecurityContext.RunAsNonRoot || pod.SecurityContext.SeccompProfile.Type != corev1.SeccompProfileTypeRuntimeDefault ||
				*pod.AutomountServiceAccountToken || pod.HostNetwork || pod.HostPID {
				t.Errorf("the pod may do more than it needs: %+v", pod)
			}
			for _, one := range slices.Concat(pod.InitContainers, pod.Containers) {
				c := one.SecurityContext
				if *c.AllowPrivilegeEscalation || c.Privileged != nil || !slices.Equal(c.Capabilities.Drop, []corev1.Capability{"ALL"}) || c.Capabilities.Add != nil {
					t.Errorf("the container %s may do more than it needs: %+v", one.Name, c)
				}
			}
		})
	}
}
