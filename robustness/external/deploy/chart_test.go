//go:build long

package deploy

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/kustomize/api/provider"
	"sigs.k8s.io/kustomize/api/resource"
	"sigs.k8s.io/yaml"

	"github.com/forkbikash/keyval/robustness/internal/harness"
)

// helm runs a command that needs no cluster.
func helm(t *testing.T, line string) (string, error) {
	t.Helper()
	cmd := exec.Command(harness.NeedTool(t, "helm/bin/helm"), strings.Fields(line)...)
	cmd.Env = []string{"HOME=" + t.TempDir()}
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s%s", err, out, exit.Stderr)
	}
	return string(out), err
}

// render returns the objects of a release.
func render(t *testing.T, release, flags string) []*resource.Resource {
	t.Helper()
	text, err := helm(t, "template "+release+" ../../../deploy/helm --kube-version=1.30.0 "+flags)
	if err != nil {
		t.Fatal(err)
	}
	all, err := provider.NewDefaultDepProvider().GetResourceFactory().SliceFromBytes([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// fields returns the scalars and empty maps of all objects by their paths, such as
// "Service/keyval.spec.ports.0.name".
func fields(t *testing.T, all []*resource.Resource) map[string]string {
	t.Helper()
	found := map[string]string{}
	var walk func(path string, v any)
	walk = func(path string, v any) {
		if list, ok := v.([]any); ok {
			for i, item := range list {
				walk(fmt.Sprint(path, ".", i), item)
			}
		} else if object, _ := v.(map[string]any); len(object) > 0 {
			for key, value := range object {
				walk(path+"."+key, value)
			}
		} else {
			found[path] = fmt.Sprint(v)
		}
	}
	for _, r := range all {
		object, err := r.Map()
		if err != nil {
			t.Fatal(err)
		}
		walk(r.GetKind()+"/"+r.GetName(), object)
	}
	return found
}

func TestChartAgreesWithKustomize(t *testing.T) {
	for dirs, values := range map[string]string{
		"open":             "secure=false",
		"secured archive":  "existingSecret=keyval-join,archive.enabled=true",
		"testdata/metrics": "existingSecret=keyval-join,podMonitor.enabled=true",
	} {
		t.Run(dirs, func(t *testing.T) {
			want := map[string]string{}
			for dir := range strings.FieldsSeq(dirs) {
				maps.Copy(want, fields(t, kustomize(t, dir)))
			}
			all := render(t, "keyval", "-n stores --set "+values)
			for _, r := range all {
				if err := errors.Join(r.SetLabels(nil), r.SetNamespace("")); err != nil {
					t.Fatal(err)
				}
			}
			got := fields(t, all)
			for path := range got {
				if variable, found := strings.CutSuffix(path, ".valueFrom.configMapKeyRef.key"); found {
					value := got["ConfigMap/"+got[variable+".valueFrom.configMapKeyRef.name"]+".data."+got[path]]
					got[variable+".value"] = strings.ReplaceAll(value, ".stores.", ".$(POD_NAMESPACE).")
				}
			}
			// The chart tells releases apart, has a PodMonitor in place of annotations, and lists the
			// nodes in a ConfigMap.
			ignored := []string{"app.kubernetes.io/instance", "PodMonitor/", "prometheus.io/", "ConfigMap/", "configMapKeyRef"}
			paths := maps.Clone(got)
			maps.Copy(paths, want)
			for path := range paths {
				if got[path] != want[path] && !slices.ContainsFunc(ignored, func(s string) bool { return strings.Contains(path, s) }) {
					t.Errorf("%s is %q in the chart, and %q with kustomize", path, got[path], want[path])
				}
			}
		})
	}
}

func TestChartAppliesValues(t *testing.T) {
	if _, err := helm(t, "lint ../../../deploy/helm --strict -f testdata/values.yaml"); err != nil {
		t.Error(err)
	}
	all := render(t, "shop", "-n stores -f testdata/values.yaml")
	m := decode(t, all)
	m.checkReferences(t)
	const (
		set      = "StatefulSet/shop-keyval.spec."
		node     = set + "template.spec."
		archiver = "Deployment/shop-keyval-archive.spec.template.spec."
		verify   = "CronJob/shop-keyval-archive-verify.spec.jobTemplate.spec.template.spec."
	)
	got := fields(t, all)
	for _, e := range m.set.Spec.Template.Spec.Containers[0].Env {
		got[e.Name] = e.Value
	}
	for _, want := range [][2]string{
		{set + "replicas", "5"},
		{set + "volumeClaimTemplates.0.spec.storageClassName", "fast"},
		{set + "volumeClaimTemplates.0.spec.resources.requests.storage", "50Gi"},
		{set + "template.metadata.labels.app.kubernetes.io/name", "keyval-shop"}, // the job, which the alerts match
		{set + "template.metadata.annotations.team", "shop"},
		{node + "containers.0.image", "registry.example:5000/keyval:1.2.3"},
		{node + "imagePullSecrets.0.name", "registry"},
		{node + "nodeSelector.disk", "ssd"},
		{node + "tolerations.0.key", "stores"},
		{node + "priorityClassName", "high"},
		{node + "affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution.0.topologyKey", "rack"},
		{node + "topologySpreadConstraints.0.topologyKey", "room"},
		{node + "securityContext.runAsUser", ""},
		{node + "volumes.0.secret.secretName", "shop-keyval-join"},
		{"KEYVAL_BOOTSTRAP_EXPECT", "3"},
		{"KEYVAL_LOG_STORE", "pebble"},
		{"KEYVAL_INITIAL_QUOTA", "1.5GiB"},
		{"KEYVAL_AUTO_REJOIN", "true"},
		{"KEYVAL_MAX_WATCHES", "2000000"},
		{"KEYVAL_LOG_FORMAT", "json"},
		{archiver + "containers.0.args.3", "30d"},
		{archiver + "containers.0.envFrom.0.secretRef.name", "bucket"},
		{archiver + "serviceAccountName", "backups"},
		{verify + "serviceAccountName", "backups"},
		{verify + "containers.0.resources.limits.memory", "8Gi"},
		{verify + "volumes.0.secret.secretName", "key"},
		{"NetworkPolicy/shop-keyval.spec.ingress.0.from.1.ipBlock.cidr", "10.1.0.0/16"},
		{"Secret/shop-keyval-join.metadata.namespace", "stores"},
		{"Secret/shop-keyval-join.metadata.annotations.helm.sh/resource-policy", "keep"},
		{"Secret/shop-keyval-join.data.token", base64.StdEncoding.EncodeToString([]byte(strings.Repeat("a", 52) + ".example"))},
		{"PodMonitor/shop-keyval.spec.jobLabel", "app.kubernetes.io/name"},
		{"PodMonitor/shop-keyval.spec.podMetricsEndpoints.0.port", "metrics"},
		{"PodMonitor/shop-keyval.metadata.labels.release", "prometheus"},
		{"PodMonitor/shop-keyval.spec.selector.matchLabels.app.kubernetes.io/instance", "shop"},
		{"PrometheusRule/shop-keyval.metadata.labels.role", "alerts"},
	} {
		if got[want[0]] != want[1] {
			t.Errorf("%s: got %q, want %q", want[0], got[want[0]], want[1])
		}
	}
	if hosts, want := got["KEYVAL_CERT_HOSTS"], ".shop-keyval-peers.$(POD_NAMESPACE).svc.corp.example,kv.example"; !strings.HasSuffix(hosts, want) {
		t.Errorf("got the hosts %s, want them to end with %s", hosts, want)
	}
	if nodes := got["ConfigMap/shop-keyval-peers.data.addresses"]; strings.Count(nodes, ".shop-keyval-peers.stores.svc:11000") != 5 {
		t.Errorf("a new node asks %s, want all five nodes", nodes)
	}
	var rules any
	text, err := os.ReadFile("../../../deploy/prometheus/keyval.rules.yml")
	if err := errors.Join(err, yaml.Unmarshal(text, &rules)); err != nil || !reflect.DeepEqual(m.rules["spec"], rules) {
		t.Errorf("the PrometheusRule differs from keyval.rules.yml (%v)", err)
	}
}

func TestChartAcceptsEmptyValues(t *testing.T) {
	const optional = "env certHosts podAnnotations affinity topologySpreadConstraints nodeSelector tolerations imagePullSecrets " +
		"resources.limits resources.requests networkPolicy.extraClients podMonitor.labels archive.resources "
	decode(t, render(t, "keyval", "--set "+strings.ReplaceAll(optional, " ", "=null,")+"secure=false,archive.enabled=true,podMonitor.enabled=true"))
}

// A service must not lead to the nodes of another cluster in its namespace.
func TestChartKeepsClustersApart(t *testing.T) {
	clusters := []*manifests{read(t, "open")}
	for _, release := range []string{"shop", "keyval-shop"} {
		clusters = append(clusters, decode(t, render(t, release, "--set secure=false")))
	}
	for _, m := range clusters {
		for _, other := range clusters {
			for _, s := range other.services {
				if other != m && labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(m.set.Spec.Template.Labels)) {
					t.Errorf("the service %s selects the pods of %s", s.Name, m.set.Name)
				}
			}
		}
	}
}

func TestChartNotes(t *testing.T) {
	const keyval = "  kubectl -n stores exec shop-keyval-0 -- keyval "
	out, err := helm(t, "install shop ../../../deploy/helm --dry-run=client -n stores --set existingSecret=join,replicas=5")
	_, notes, _ := strings.Cut(out, "\nNOTES:")
	for _, want := range []string{
		"rollout status statefulset/shop-keyval --timeout=30s &&\n  " + keyval + "status -all\n",
		"For replicas=3:\n\n" + keyval + "members remove shop-keyval-4\n" + keyval + "members remove shop-keyval-3\n\n",
	} {
		if !strings.Contains(notes, want) {
			t.Errorf("got %s, %v, want notes with\n%s", notes, err, want)
		}
	}
}

func TestChartRejectsWrongValues(t *testing.T) {
	const valid = "keyval --set existingSecret=join,"
	for _, c := range []struct{ args, want string }{
		{"shop -n stores", "kubectl -n stores create secret generic shop-keyval-join --from-file=token=join.token"},
		{"shop --is-upgrade", "as at the installation"},
		{"keyval --set joinToken=hunter2", "--set-file joinToken=join.token"},
		{"1st --set secure=false", "choose another release name"},
		{strings.Repeat("x", 31) + " --set secure=false", "choose another release name"},
		{valid + "joinToken=hunter2", "set only one"},
		{valid + "secure=false", "secure=false conflicts"},
		{valid + "secure=null", "missing property"},
		{valid + "replicas=2", "/replicas"},
		{valid + "replicaCount=5", "replicaCount"},
		{valid + "image.repository=registry.example/keyval:1.0", "/image/repository"},
		{valid + "storage.size=10GB", "/storage/size"},
		{valid + "storage.size=2047Mi", "needs 2Gi"},
		{valid + "logStore=inmem", "/logStore"},
		{valid + "quota=100MB", "/quota"},
		{valid + "quota=308MiB", "needs 2052Mi"},
		{valid + "resources.limits.memory=2048m", "/resources/limits/memory"},
		{valid + "resources.requests.memory=3G", "exceeds resources.limits.memory"},
		{valid + "env.KEYVAL_DIR=/tmp", "the chart sets it"},
		{valid + "env.KEYVAL_INMEM=true", "use the value logStore"},
		{valid + "archive.enable=true", "/archive"},
		{valid + "archive.keep=30", "/archive/keep"},
		{valid + "archive.verify.schedule=daily", "/archive/verify/schedule"},
		{valid + "certHosts={kv.example:443}", "/certHosts"},
		{valid + "podMonitor.enabled=true --set-json networkPolicy.scrapers=[]", "/networkPolicy/scrapers"},
		{valid + "networkPolicy.extraClients[0].namespace=shop", "namespace"},
	} {
		_, err := helm(t, "template ../../../deploy/helm --name-template "+c.args)
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want an error with %q and no secret", c.args, err, c.want)
		}
	}
}
