//go:build long

package deploy

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/kustomize/api/provider"
	"sigs.k8s.io/kustomize/api/resource"
	"sigs.k8s.io/yaml"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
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
	text, err := helm(t, "template "+release+" ../../../../../deploy/helm --kube-version=1.30.0 "+flags)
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
		"open":                "secure=false",
		"secured archive":     "existingSecret=keyval-join,archive.enabled=true",
		"testdata/metrics":    "existingSecret=keyval-join,podMonitor.enabled=true",
		"testdata/production": "existingSecret=keyval-join -f ../../../../../deploy/helm/values-production.yaml",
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
			// The chart tells releases apart, has a PodMonitor in place of annotations, lists the
			// nodes in a ConfigMap, and has a checksum for its checks.
			ignored := []string{"app.kubernetes.io/instance", "PodMonitor/", "prometheus.io/", "ConfigMap/", "configMapKeyRef", "checksum/"}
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
	if _, err := helm(t, "lint ../../../../../deploy/helm --strict -f testdata/values.yaml"); err != nil {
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
		{set + "template.metadata.labels.tier", "data"},
		{set + "updateStrategy.type", "OnDelete"},
		{node + "volumes.2.persistentVolumeClaim.claimName", "audit"},
		{node + "containers.0.volumeMounts.3.mountPath", "/var/log/keyval"},
		{"Deployment/shop-keyval-archive.spec.template.metadata.labels.egress", "bucket"},
		{"Deployment/shop-keyval-archive.spec.template.metadata.labels.app.kubernetes.io/name", "keyval-shop-archive"},
		{"Deployment/shop-keyval-archive.spec.template.metadata.annotations.role", "backups"},
		{"CronJob/shop-keyval-archive-verify.spec.jobTemplate.spec.template.metadata.labels.egress", "bucket"},
		{"CronJob/shop-keyval-archive-verify.spec.jobTemplate.spec.template.metadata.annotations.role", "backups"},
		{archiver + "containers.0.env.2.valueFrom.secretKeyRef.name", "proxy"},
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
	text, err := os.ReadFile("../../../../../deploy/prometheus/keyval.rules.yml")
	if err := errors.Join(err, yaml.Unmarshal(text, &rules)); err != nil || !reflect.DeepEqual(m.rules["spec"], rules) {
		t.Errorf("the PrometheusRule differs from keyval.rules.yml (%v)", err)
	}
}

// renderGuide renders the values below a heading of the manual, with the archive.
func renderGuide(t *testing.T, heading string) *manifests {
	t.Helper()
	values := filepath.Join(t.TempDir(), "values.yaml")
	if err := os.WriteFile(values, []byte(codeBlocks(t, heading, "yaml")[0]), 0o600); err != nil {
		t.Fatal(err)
	}
	return decode(t, render(t, "keyval", "--set existingSecret=join,archive.enabled=true -f "+values))
}

func TestChartTrustsPrivateCA(t *testing.T) {
	m := renderGuide(t, "Trust a bucket's private CA")
	for _, pod := range []corev1.PodSpec{m.archiver.Spec.Template.Spec, m.backup.Spec.JobTemplate.Spec.Template.Spec} {
		c := pod.Containers[0]
		variable, mount, volume := c.Env[len(c.Env)-1], c.VolumeMounts[len(c.VolumeMounts)-1], pod.Volumes[len(pod.Volumes)-1]
		if variable.Name != "SSL_CERT_FILE" || variable.Value != mount.MountPath+"/ca.crt" || mount.Name != volume.Name || volume.ConfigMap == nil {
			t.Errorf("%s: got %v, %v and %v, want SSL_CERT_FILE in a mounted ConfigMap", c.Name, variable, mount, volume)
		}
	}
}

func TestChartLeavesIDsToOpenShift(t *testing.T) {
	m := renderGuide(t, "OpenShift")
	for _, pod := range []corev1.PodSpec{m.set.Spec.Template.Spec, m.archiver.Spec.Template.Spec, m.backup.Spec.JobTemplate.Spec.Template.Spec} {
		if c := pod.SecurityContext; c.RunAsUser != nil || c.RunAsGroup != nil || c.FSGroup != nil || !*c.RunAsNonRoot {
			t.Errorf("%s: got %v, want no ids and no root", pod.Containers[0].Name, c)
		}
	}
}

func TestChartAcceptsEmptyValues(t *testing.T) {
	const optional = "env certHosts podAnnotations affinity topologySpreadConstraints nodeSelector tolerations imagePullSecrets " +
		"updateStrategy podLabels extraVolumes extraVolumeMounts " +
		"archive.env archive.podLabels archive.podAnnotations archive.extraVolumes archive.extraVolumeMounts " +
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
	out, err := helm(t, "install shop ../../../../../deploy/helm --dry-run=client -n stores --set existingSecret=join,replicas=5")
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
	const (
		valid  = "keyval --set existingSecret=join,"
		volume = valid + "extraVolumes[0].name=x,extraVolumes[0].secret.secretName=x,extraVolumeMounts[0].name=x,"
	)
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
		{valid + "env.X.secretKeyRef.name=x", "/env/X"},
		{valid + "archive.env.KEYVAL_ENDPOINTS=x", "archive.env cannot set KEYVAL_ENDPOINTS"},
		{valid + `podLabels.app\.kubernetes\.io/instance=x`, "podLabels cannot set app.kubernetes.io/instance"},
		{valid + `archive.podLabels.app\.kubernetes\.io/name=keyval`, "archive.podLabels cannot set app.kubernetes.io/name"},
		{valid + "extraVolumes[0].name=data,extraVolumes[0].secret.secretName=x", "already has a volume named data"},
		{valid + "archive.extraVolumeMounts[0].name=ca,archive.extraVolumeMounts[0].mountPath=/ca", "ca is not in archive.extraVolumes"},
		{valid + "archive.extraVolumeMounts[0].name=key,archive.extraVolumeMounts[0].mountPath=/key", "key is not in archive.extraVolumes"},
		{volume + "extraVolumeMounts[0].mountPath=/var/lib/keyval/", "choose another mountPath"},
		{volume + "extraVolumeMounts[0].mountPath=/var/lib/keyval/node", "choose another mountPath"},
		{valid + "updateStrategy=Recreate", "/updateStrategy"},
		{valid + "archive.enable=true", "/archive"},
		{valid + "archive.keep=30", "/archive/keep"},
		{valid + "archive.verify.schedule=daily", "/archive/verify/schedule"},
		{valid + "certHosts={kv.example:443}", "/certHosts"},
		{valid + "podMonitor.enabled=true --set-json networkPolicy.scrapers=[]", "/networkPolicy/scrapers"},
		{valid + "networkPolicy.extraClients[0].namespace=shop", "namespace"},
	} {
		_, err := helm(t, "template ../../../../../deploy/helm --name-template "+c.args)
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want an error with %q and no secret", c.args, err, c.want)
		}
	}
}
