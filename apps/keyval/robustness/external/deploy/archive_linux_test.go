//go:build long

package deploy

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// This key pair protects nothing.
const (
	testRecipient = "age1pvl2jcur9ck5qnkphtym0a8f525c0yrln0hfqpu0vw9rj8zgxa7quuk49c"
	testIdentity  = "AGE-SECRET-KEY-1XKZHWGHFP6Q56HAPW9MGG9YNXRR0T2LXDP5LLMW32GX7XJG32VUS3MDF3Z"
)

// checkArchive runs the archiver and the verification, with a volume in place of the bucket. The archive
// ends with what last writes.
func (r *reader) checkArchive(last func()) {
	c, t := r.c, r.c.t
	r.follow("Back up continuously")
	token, err := os.ReadFile(filepath.Join(r.dir, "archiver.token"))
	if err != nil {
		t.Fatal(err)
	}
	c.secrets["keyval-archive"] = map[string]string{"KEYVAL_TOKEN": strings.TrimSpace(string(token)), "RECIPIENT": testRecipient, "ARCHIVE": "/bucket/prod"}
	c.secrets["keyval-archive-key"] = map[string]string{"key": testIdentity}
	r.save("archive.key", testIdentity)
	m := read(t, "archive")

	p := &pod{name: m.archiver.Name, spec: c.withBucket(m.archiver.Spec.Template.Spec), root: filepath.Join(c.dir, m.archiver.Name), ip: []byte{10, 244, 0, c.newHost()}}
	volumes, err := c.volumes(p.name, p.spec)
	if err == nil {
		err = c.prepare(p, volumes)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer p.remove()
	if err := p.run(); err != nil {
		t.Fatal(err)
	}
	awaitStatus := func(field string) {
		for began := time.Now(); r.run("kubectl exec keyval-0 -- keyval status -o json") != nil || !strings.Contains(r.said, field); time.Sleep(100 * time.Millisecond) {
			if p.ended() || time.Since(began) > time.Minute {
				t.Fatalf("the status lacks %s: %s\nthe archiver printed:\n%s", field, r.said, p.said.String())
			}
		}
	}
	awaitStatus(`"to":`)
	if _, err := c.runPod(m.backup.Name, c.withBucket(m.backup.Spec.JobTemplate.Spec.Template.Spec)); err != nil {
		t.Fatal(err)
	}
	awaitStatus(`"verified":`)
	r.vars = map[string]string{"ARCHIVE": filepath.Join(c.volume("bucket"), "prod"), "CLUSTER": c.members()}
	last()
	if err := p.terminate(); err != nil {
		t.Errorf("the archiver: %v\n%s", err, p.said.String())
	}
}

// withBucket mounts a volume at /bucket, and resolves the variables from secrets.
func (c *cluster) withBucket(spec corev1.PodSpec) corev1.PodSpec {
	one := &spec.Containers[0]
	for _, from := range one.EnvFrom {
		for name, value := range c.secrets[from.SecretRef.Name] {
			one.Env = append(one.Env, corev1.EnvVar{Name: name, Value: value})
		}
	}
	one.VolumeMounts = append(one.VolumeMounts, corev1.VolumeMount{Name: "bucket", MountPath: "/bucket"})
	claim := &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "bucket"}
	spec.Volumes = append(spec.Volumes, corev1.Volume{Name: "bucket", PersistentVolumeClaim: claim})
	return spec
}
