//go:build long

package deploy

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// The manual's commands for Helm lose no acknowledged write. No duration is shortened.
func TestControllersRunChart(t *testing.T) {
	r := startKubernetes(t, speeds{probes: 1, dns: 1})
	r.save("values.yaml", r.block("Install with Helm", "yaml"))
	r.follow("Install with Helm")
	values := r.must("cat values.yaml") + "\n"
	r.follow("Log in")
	r.c.trust()
	w := r.c.startWriting()

	r.createArchiveSecrets()
	values += r.block("Back up continuously with Helm", "yaml")
	r.save("values.yaml", values)
	r.follow("Back up continuously with Helm")

	values = strings.Replace(values, "VERSION", "NEXT", 1)
	r.save("values.yaml", values)
	r.follow("Upgrade with Helm")
	if images := r.must("kubectl get pods -o jsonpath={..image}"); strings.Count(images, ":NEXT") != 4 {
		t.Errorf("got the images %s, want the new one in three nodes and the archiver", images)
	}
	w.awaitSame("Upgrade")

	const setReplicas = "helm upgrade --install keyval keyval/deploy/helm -f values.yaml --set replicas="
	for _, step := range []struct {
		heading string
		nodes   int
	}{{"Scale up with Helm", 5}, {"Scale down with Helm", 3}} {
		first := r.c.running()[0]
		r.save("values.yaml", values+r.block(step.heading, "yaml"))
		r.follow(step.heading)
		w.awaitSame(step.heading)
		if pods := r.c.running(); len(pods) != step.nodes || pods[0] != first {
			t.Fatalf("%s: got %d nodes, want %d without a restart", step.heading, len(pods), step.nodes)
		}
		r.mustFail(fmt.Sprint(setReplicas, step.nodes-2), fmt.Sprintf("keyval-%d, which is still a member", step.nodes-2))
	}
	r.follow("Uninstall the chart")
	w.awaitSame("Uninstall")
	w.check()
	r.verifyArchive()

	r.must(r.block("Uninstall the chart", "bash") + "kubectl delete pvc data-keyval-0")
	r.mustFail(setReplicas+"1", "beside the data in the claim data-keyval-1")
	r.must(r.block("Uninstall the chart", "text"))
	if left := r.must("kubectl get pvc -o name"); left != "" {
		t.Errorf("got the claims %s, want none", left)
	}
}

// A release with another name and other values grows from one node to three. Its notes work.
func TestControllersRunChartWithOtherValues(t *testing.T) {
	r := startKubernetes(t, speeds{probes: 2, dns: 10})
	const release = " shop keyval/deploy/helm -n keyval --wait "
	r.must("keyval token new > join.token")
	r.must("helm install" + release + "--create-namespace --set-file joinToken=join.token --set replicas=1,logStore=bolt,quota=64MiB")
	r.must("helm get notes shop -n keyval | grep '^  ' | bash -e")
	r.must("kubectl -n keyval exec shop-keyval-0 -- keyval put currency EUR")
	r.must("helm upgrade" + release + "--reset-then-reuse-values --set replicas=3")
	r.must("helm uninstall shop -n keyval && kubectl -n keyval wait pod -l app.kubernetes.io/instance=shop --for=delete --timeout=2m")
	r.mustFail("helm install"+release+"--set joinToken=$(keyval token new)", "joinToken differs")
	r.must("helm install" + release + "--set existingSecret=shop-keyval-join")
	r.awaitDNS()
	if got := r.must("kubectl -n keyval exec shop-keyval-0 -- keyval status -all"); strings.Count(got, "bolt") != 3 {
		t.Errorf("got %s, want three nodes with bolt", got)
	}
	if got := r.must("kubectl -n keyval exec shop-keyval-0 -- keyval get currency"); strings.TrimSpace(got) != "EUR" {
		t.Errorf("got %q, want EUR", got)
	}
}

// helm upgrade stops no pod while another is pending, and the guide shows a way out.
func TestControllersUpgradeWithPendingPod(t *testing.T) {
	r := startKubernetes(t, speeds{probes: 2, dns: 10})
	const upgrade, values = "helm upgrade keyval keyval/deploy/helm -f values.yaml", "secure: false\n"
	r.save("values.yaml", values)
	r.must("kubectl config set-context --current --namespace=keyval && " + upgrade + " --install --create-namespace --wait")
	const others = "kubectl get pod keyval-0 keyval-2 -o jsonpath='{..metadata.uid} {..metadata.deletionTimestamp}'"
	before := r.must(others)
	const refusal = "would stop keyval-2 while keyval-1 is not ready"
	r.must("kubectl cordon " + machine + " && kubectl delete pod keyval-1 --wait=false")
	r.mustFail(upgrade+" --set podLabels.a=b", refusal) // it is still ready, but about to stop
	harness.Await(t, "a pending pod", func() error { return r.run("kubectl get pod keyval-1 | grep Pending") })
	r.must(upgrade + " --set networkPolicy.enabled=false") // changes no pod
	r.save("values.yaml", values+"podLabels: {a: b}\n")
	r.mustFail(upgrade, refusal)
	r.must(upgrade + " --set updateStrategy=OnDelete")
	r.mustFail(upgrade, refusal)
	if after := r.must(others); after != before {
		t.Fatalf("got the pods %s, want %s", after, before)
	}
	r.must("kubectl uncordon " + machine)
	r.follow("Upgrade while a pod is down")
	if got := r.must("kubectl get pods -l a=b -o name"); strings.Count(got, "pod/") != 3 {
		t.Errorf("got the upgraded pods %s, want three", got)
	}

	// A rollout begins with the last pod, and waits for it.
	const first = "kubectl get pod keyval-0 keyval-1 -o jsonpath='{..metadata.uid} {..metadata.deletionTimestamp}'"
	before = r.must(first)
	r.must("kubectl cordon " + machine + " && kubectl delete pod keyval-2 && " + upgrade + " --set podLabels.a=c")
	harness.Await(t, "the new pod", func() error { return r.run("kubectl get pods -l a=c -o name | grep keyval-2") })
	if after := r.must(first); after != before {
		t.Errorf("got the pods %s, want %s", after, before)
	}
}

// Three of five nodes that lose their volumes wait for the other two, and create no empty cluster.
func TestControllersKeepLastCopies(t *testing.T) {
	r := startKubernetes(t, speeds{probes: 2, dns: 10})
	const release = " keyval keyval/deploy/helm -n keyval --wait "
	r.must("helm install" + release + "--create-namespace --set secure=false,replicas=5")
	r.mustFail("helm upgrade"+release+"--set secure=true", "secure-an-open-cluster")
	const kubectl = "kubectl -n keyval "
	r.must(kubectl + "scale statefulset/keyval --replicas=0 && " + kubectl + "delete pvc data-keyval-{0,1,2} && " + kubectl + "scale statefulset/keyval --replicas=5")
	harness.Await(t, "the controllers", func() error {
		err := r.run(kubectl + "exec keyval-0 -- keyval ready")
		if err == nil {
			t.Fatal("keyval-0 is ready without the data")
		}
		if strings.Contains(err.Error(), "an empty node cannot restore a lost quorum") {
			return nil
		}
		return err
	})
}

func TestControllersMoveToChart(t *testing.T) {
	r := startKubernetes(t, speeds{probes: 2, dns: 10})
	r.save("kustomization.yaml", r.block("Install", "yaml"))
	r.save("values.yaml", r.block("Install with Helm", "yaml"))
	r.follow("Install")
	r.follow("Log in")
	r.c.trust()
	w := r.c.startWriting()
	r.mustFail("helm install keyval keyval/deploy/helm -f values.yaml --take-ownership", "not from this chart")
	for value, want := range map[string]string{"quota: 4GiB": "raise the limit", "podMonitor: {enabled: true}": "ensure CRDs are installed"} {
		r.save("values.yaml", r.block("Install with Helm", "yaml")+value+"\n")
		r.mustFail(r.block("Move from the manifests", "bash"), want)
		r.must("kubectl get statefulset/keyval")
	}
	r.save("values.yaml", r.block("Install with Helm", "yaml"))
	r.follow("Move from the manifests")
	r.follow("Move from the manifests") // as after an interruption
	w.awaitSame("the move")
	w.check()
	r.follow("Back up")
}

// The commands and manifests in docs/kubernetes.md work in a restricted namespace.
func TestControllersRunPage(t *testing.T) {
	r := startKubernetes(t, speeds{probes: 2, dns: 10})
	secured := r.block("Install", "yaml") + "  - keyval/deploy/kubernetes/metrics\n"
	r.save("kustomization.yaml", secured)
	r.follow("Install")
	r.follow("Log in")
	r.c.trust()
	w := r.c.startWriting()
	r.checkUpgradeNeedsAllPods()
	for _, heading := range []string{"Connect applications", "Back up", "Upgrade", "Scale", "Replace a volume"} {
		r.awaitDNS()
		r.follow(heading)
		w.awaitSame(heading)
	}

	repair := r.block("Rejoin a node", "yaml")
	r.save("repair.yaml", repair)
	r.awaitDNS()
	r.must("kubectl exec keyval-0 -- keyval members remove keyval-2")
	r.must("kubectl wait pod/keyval-2 --for=condition=Ready=false --timeout=2m")
	r.follow("Rejoin a node")
	w.awaitSame("a rejoin")
	w.check()

	r.createArchiveSecrets()
	r.save("kustomization.yaml", strings.Replace(secured, "resources:\n", "resources:\n  - keyval/deploy/kubernetes/archive\n", 1))
	r.must("kubectl apply -k .")
	r.verifyArchive()
	r.plane.env = append(r.plane.env, "ARCHIVE="+filepath.Join(r.c.volume("bucket"), "prod"), "CLUSTER="+w.cluster)

	r.must("kubectl scale statefulset/keyval --replicas=0 && kubectl delete pvc data-keyval-0 data-keyval-1 && kubectl scale statefulset/keyval --replicas=3")
	r.save("repair.yaml", strings.NewReplacer("rejoin", "recover", "nodeName", "# nodeName").Replace(repair))
	r.follow("Recover from one volume")
	w.check()

	r.must("kubectl delete statefulset/keyval && kubectl delete pvc -l app.kubernetes.io/name=keyval")
	r.follow("Rebuild a lost cluster")
	r.follow("Restore from the archive")
	w.check()
	r.must(r.block("Remove", "text"))

	r.save("kustomization.yaml", strings.NewReplacer("/secured", "/open", "-secured", "").Replace(secured))
	r.must("kubectl apply -k . && kubectl rollout status statefulset/keyval")
	r.follow("Secure an open cluster")
	r.follow("Renew the join token")
	r.c.trust()
	w = r.c.startWriting()
	r.save("kustomization.yaml", secured)
	r.must(r.block("Upgrade", "bash"))
	w.awaitSame("securing")
	w.check()
}

func (r *reader) mustFail(line, want string) {
	r.c.t.Helper()
	if err := r.run(line); err == nil || !strings.Contains(err.Error(), want) {
		r.c.t.Fatalf("%s: got %v, want an error with %q", line, err, want)
	}
}

// awaitDNS waits until no cache has the address of an earlier pod.
func (r *reader) awaitDNS() { time.Sleep(r.c.names.ttl) }

// checkUpgradeNeedsAllPods tries each documented upgrade while a pod is pending.
func (r *reader) checkUpgradeNeedsAllPods() {
	r.must("kubectl cordon " + machine + " && kubectl delete pod keyval-1")
	for _, heading := range []string{"Upgrade", "Upgrade with Helm"} {
		for _, script := range r.blocks(heading, "bash") {
			// The trace shows which commands ran.
			err := r.run("set -x\n" + strings.ReplaceAll(script, "--timeout=30s", "--timeout=1s"))
			if err == nil || strings.Count(err.Error(), "+ ") != 1 {
				r.c.t.Fatalf("got %v, want only a failed check from\n%s", err, script)
			}
		}
	}
	r.must("kubectl uncordon " + machine + " && kubectl rollout status statefulset/keyval")
}

// createArchiveSecrets follows the page, with a volume in place of the bucket.
func (r *reader) createArchiveSecrets() {
	r.follow("Back up continuously")
	r.must(strings.Replace(r.block("Back up continuously", "sh"), "s3://backups/prod?region=eu-west-1", "/bucket/prod", 1))
}

// verifyArchive waits for the archiver's report, and runs the verification.
func (r *reader) verifyArchive() {
	harness.Await(r.c.t, "the controllers", func() error {
		if err := r.run("kubectl exec keyval-0 -- keyval status -o json"); err != nil || !strings.Contains(r.said, `"to":`) {
			return fmt.Errorf("the status has no archive: %s, %v", r.said, err)
		}
		return nil
	})
	r.must("kubectl create job --from=cronjob/keyval-archive-verify verify && kubectl wait job/verify --for=condition=Complete --timeout=2m")
}
