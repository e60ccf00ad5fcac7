//go:build long && linux

package kubernetes

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

var withArchive = flag.Bool("archive", false, "run the tests of the archive, which take minutes")

// The store is destroyed with its disks and its archiver, under load, and rebuilt as docs/recovery.md says.
func TestArchiveRebuildsLostCluster(t *testing.T) {
	listCommand := manualCommand(t, "recovery.md", "keyval archive list ")
	restoreCommand := manualCommand(t, "recovery.md", "keyval restore -access -no-save -archive ")
	s := startArchivedStore(t)
	p := s.startControlPlane()
	w := startWriters(p)
	createObject(w, p.CoreV1().Nodes(), newNode())
	w.awaitProgress("before the loss")
	w.stop()

	written := make(chan []acknowledged)
	go func() { written <- p.createUntilKilled(p.running["kube-apiserver"]) }()
	time.Sleep(25 * time.Second) // the loss falls between two uploads
	s.archiver.Kill()
	lost := time.Now()
	s.destroy()
	for _, process := range p.running {
		process.Kill()
	}
	all := <-written

	s.start()
	list := s.must(listCommand("/var/lib/keyval-archive", s.url))
	listed := strings.Fields(strings.Split(list, "\n")[1])
	end, err := time.Parse(time.RFC3339, listed[3])
	if err != nil {
		t.Fatal(err)
	}
	s.must(restoreCommand("/var/lib/keyval-archive", s.url, "$LOST", listed[0], "/etc/keyval-archive.key", "archive.key"))
	p = s.startControlPlane() // its user exists only in the archive
	w.controlPlane = p
	w.checkAcknowledged()

	kept := 0
	for _, a := range all {
		got, err := p.CoreV1().ConfigMaps(metav1.NamespacePublic).Get(t.Context(), a.name, metav1.GetOptions{})
		if err == nil && fingerprint(got) == a.fingerprint {
			kept++
		} else if a.at.Before(end) {
			t.Fatalf("%s was acknowledged at %v, and the archive ends at %v, but it differs or is missing: %v", a.name, a.at, end, err)
		}
	}
	if t.Logf("%d of %d writes are back; the archive ends %v before the loss", kept, len(all), lost.Sub(end)); kept == 0 {
		t.Error("no write under load was archived")
	}

	createObject(w, p.AppsV1().Deployments(namespace), newDeployment("afterwards", 2, "web"))
	w.deployments.record("afterwards", describePods(2, "web"))
	deployments, _ := w.deployments.read()
	p.await("each Deployment to have its pods", func(ctx context.Context) error { return p.comparePods(ctx, deployments) })
	s.startArchiver() // with its old credentials
	s.must("keyval archive verify -identity archive.key " + s.url)
}

type acknowledged struct {
	name, fingerprint string
	at                time.Time
}

func (p *controlPlane) createUntilKilled(apiServer *fleet.Process) (all []acknowledged) {
	for i := 0; ; i++ {
		name := fmt.Sprint("load-", i)
		if c, err := p.CoreV1().ConfigMaps(metav1.NamespacePublic).Create(p.t.Context(), newConfigMap(name, []byte(name)), metav1.CreateOptions{}); err == nil {
			all = append(all, acknowledged{name, fingerprint(c), time.Now()})
		}
		select {
		case <-apiServer.Exited:
			return all
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// kubectl delete namespace is undone as docs/etcd.md says, while the control plane runs.
func TestArchiveUndoesNamespaceDeletion(t *testing.T) {
	dryRun := manualCommand(t, "archive.md", "keyval revert -archive ~/shop-archive -to r2 -prefix shop/ ")
	s := startArchivedStore(t)
	p := s.startControlPlane()
	p.running[controllerManager].Kill()
	p.runClient(controllerManager, "--controllers=deployment,replicaset,garbagecollector,serviceaccount,namespace")
	s.env = append(s.env, "KUBECONFIG="+filepath.Join(p.dir, "kubeconfig"))
	s.must("kubectl apply --validate=false -f " + p.write("definition.json", []byte(reportsDefinition)))
	s.must("kubectl wait --for=condition=established --timeout=5m crd/reports.example.com")
	for _, object := range []string{
		"namespace shop", "namespace shop-2", "deployment web --image=web --replicas=2", "service clusterip web --tcp=80",
		"secret generic password --from-literal=a=b", "configmap prices --from-literal=a=b", "role reader --verb=get --resource=pods",
		"--validate=false -f " + p.write("report.json", []byte(strings.ReplaceAll(newReport("sales"), "xx", ""))),
	} {
		s.must("kubectl -n shop create " + object)
	}
	const (
		columns  = " --no-headers -o custom-columns=:kind,:metadata.name,:metadata.uid,:spec.clusterIP,:data,:status.phase"
		objects  = "kubectl get namespace shop" + columns + " && kubectl -n shop get deploy,rs,svc,secret,cm,role,sa,reports" + columns
		podCount = "kubectl -n shop get pods -o name | wc -l"
	)
	s.awaitOutput(podCount, "2")
	want, before := s.must(objects), time.Now()

	s.must("kubectl delete namespace shop")
	s.must("kubectl -n shop-2 create configmap shop && kubectl create clusterrole shop --verb=get --resource=pods")
	s.awaitOutput(podCount, "0")
	plan := s.awaitOutput(dryRun("~/shop-archive", s.url+" -identity archive.key", "r2", before.Format(time.RFC3339Nano), "-prefix shop/", "-namespace shop"), "would revert")
	s.must(regexp.MustCompile(`(?m)^ +keyval revert .*`).FindString(plan))

	s.awaitOutput(objects, want)
	s.must("kubectl -n shop-2 get configmap/shop clusterrole/shop") // later writes elsewhere stay
	s.must("kubectl -n shop scale deployment web --replicas=3")
	s.awaitOutput(podCount, "3")
}

// manualCommand finds the line of a page that begins with prefix, and returns a function that replaces pairs
// of strings in it. Tests call it before they are skipped, so that any run notices a change of the page.
func manualCommand(t *testing.T, page, prefix string) func(pairs ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../../../../docs", page))
	line := regexp.MustCompile("(?m)^" + prefix + ".*").Find(text)
	if line == nil {
		t.Fatalf("%s has no command %q: %v", page, prefix, err)
	}
	return func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(string(line)) }
}

// An archivedStore is a cluster with TLS and authentication, and its encrypted archive in an S3 bucket.
type archivedStore struct {
	t        *testing.T
	bin, dir string
	env      []string // of all commands
	url      string   // quoted for a shell
	web      []string
	nodes    []*fleet.Process
	archiver *fleet.Process
}

func startArchivedStore(t *testing.T) *archivedStore {
	t.Helper()
	if !*withArchive {
		t.Skip("it takes minutes: run make etcd-archive")
	}
	s := &archivedStore{t: t, bin: kubernetesPrograms(t), dir: harness.Dir(t)}
	for range nodes {
		s.web = append(s.web, harness.Addr(t))
	}
	s.env = []string{
		"HOME=" + s.dir, "PATH=" + strings.Join([]string{s.dir, s.bin, filepath.Join(s.bin, "../../seaweedfs/bin"), os.Getenv("PATH")}, ":"),
		"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test-secret",
		"KEYVAL_ENDPOINTS=" + strings.Join(s.endpoints(), ","), "KEYVAL_CA=nodes/ca.crt", "KEYVAL_CERT=clients/root.crt", "KEYVAL_KEY=clients/root.key",
	}
	if err := os.Symlink(program, filepath.Join(s.dir, "keyval")); err != nil {
		t.Fatal(err)
	}
	s.must("age-keygen -o archive.key")
	s.must("keyval cert init nodes && keyval cert issue -host 127.0.0.1 nodes")
	s.must("keyval cert init clients && keyval cert issue -client root -client apiserver -client archiver clients")
	s.startBucket()
	s.start()
	s.must("keyval user add apiserver -roles root -no-password")
	s.must("keyval role add archiver && keyval role grant-permission archiver -right archive && keyval user add archiver -roles archiver -no-password")
	s.startArchiver()
	return s
}

func (s *archivedStore) endpoints() (all []string) {
	for _, addr := range s.web {
		all = append(all, "https://"+addr)
	}
	return all
}

func (s *archivedStore) startBucket() {
	port := func() string { return strings.TrimPrefix(harness.Addr(s.t), "127.0.0.1:") }
	s3 := port()
	line := "weed -logtostderr server -dir=bucket -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=64 " +
		"-master.peers=none -volume.max=32 -volume.minFreeSpace=0 -filer.localSocket=filer.sock " +
		"-s3 -s3.ip.bind=127.0.0.1 -s3.localSocket=s3.sock -s3.port.iceberg=0 -s3.port=" + s3
	for _, name := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"} {
		line += " -" + name + "=" + port()
	}
	s.must("mkdir bucket")
	s.spawn("weed", line)
	s.url = "'s3://backups/prod?region=us-east-1&endpoint=http://127.0.0.1:" + s3 + "'"
	put := "curl -fsS -X PUT --aws-sigv4 aws:amz:us-east-1:s3 -u test:test-secret -H x-amz-content-sha256:UNSIGNED-PAYLOAD http://127.0.0.1:" + s3
	s.awaitOutput(put+"/backups", "")
	s.awaitOutput(put+"/backups/ready -H Content-Type:text/plain -d x", "") // its volume server starts later
}

// start starts an empty cluster, whose only user is root.
func (s *archivedStore) start() {
	const cert = "nodes/127.0.0.1"
	s.nodes = nil
	for i, addr := range s.web {
		s.nodes = append(s.nodes, s.spawn(fmt.Sprint("node", i), fmt.Sprintf(
			"keyval serve -id node%d -haddr %s -raddr %s -join %s -bootstrap-expect %d -raft-ca nodes/ca.crt -raft-cert %[6]s.crt -raft-key %[6]s.key "+
				"-http-ca clients/ca.crt -http-cert %[6]s.crt -http-key %[6]s.key data%[1]d", i, addr, harness.Addr(s.t), strings.Join(s.web, ","), nodes, cert)))
	}
	s.awaitOutput("keyval members | grep -cE '^node. +(leader|voter) '", fmt.Sprint(nodes))
	s.must("keyval user add root -roles root -no-password && keyval access enable")
}

func (s *archivedStore) destroy() {
	for _, n := range s.nodes {
		n.Kill()
	}
	s.must("rm -r data?")
}

func (s *archivedStore) startArchiver() {
	s.archiver = s.spawn("archiver", "keyval archive run -cert clients/archiver.crt -key clients/archiver.key -recipient $(age-keygen -y archive.key) "+s.url)
	s.awaitOutput("keyval doctor || true", "can be restored from")
}

func (s *archivedStore) startControlPlane() *controlPlane {
	return startControlPlane(s.t, s.bin, s.endpoints(),
		"--etcd-cafile="+s.dir+"/nodes/ca.crt", "--etcd-certfile="+s.dir+"/clients/apiserver.crt", "--etcd-keyfile="+s.dir+"/clients/apiserver.key")
}

// shell returns the arguments with which env runs a line.
func (s *archivedStore) shell(line string) []string {
	return slices.Concat([]string{"-i", "-C", s.dir}, s.env, []string{"sh", "-c", line})
}

func (s *archivedStore) spawn(name, line string) *fleet.Process {
	log := filepath.Join(s.dir, name+".log")
	p, err := fleet.Start(log, "env", s.shell("exec "+line)...)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(p.Kill)
	return p
}

func (s *archivedStore) run(line string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	out, err := exec.CommandContext(ctx, "env", s.shell(line)...).CombinedOutput()
	return string(out), err
}

func (s *archivedStore) must(line string) string {
	s.t.Helper()
	out, err := s.run(line)
	if s.t.Logf("$ %s\n%s", line, out); err != nil {
		s.t.Fatal(err)
	}
	return out
}

// awaitOutput repeats a line until it succeeds and prints want.
func (s *archivedStore) awaitOutput(line, want string) string {
	s.t.Helper()
	for began := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		out, err := s.run(line)
		if err == nil && strings.Contains(out, want) {
			return out
		}
		if time.Since(began) > 2*time.Minute {
			s.t.Fatalf("%s: got %v and\n%s\nwant\n%s", line, err, out, want)
		}
	}
}
