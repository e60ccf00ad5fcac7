//go:build long

package program_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

const s3Key, s3Secret = "archiver", "archiver-secret"

// startS3 runs SeaweedFS with the versioned bucket backups, and returns the query of its URLs.
func startS3(t *testing.T) (query string) {
	t.Helper()
	weed := harness.NeedTool(t, "seaweedfs/bin/weed")
	ports := strings.Fields("s3.port s3.port.grpc master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc")
	var addrs []string
	dir := t.TempDir()
	config := filepath.Join(dir, "s3.json")
	write(t, config, fmt.Sprintf(`{"identities":[
		{"name":"test","credentials":[{"accessKey":%[1]q,"secretKey":%[2]q}],"actions":["Admin"]},
		{"name":"writer","credentials":[{"accessKey":"writer","secretKey":%[2]q}],"actions":["List:backups","Write:backups/prod/*"]},
		{"name":"reader","credentials":[{"accessKey":"reader","secretKey":%[2]q}],"actions":["List:backups","Read:backups/prod/*"]}
	]}`, s3Key, s3Secret))
	args := []string{
		"-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=64", "-volume.max=32", "-volume.minFreeSpace=0", "-s3", "-s3.config=" + config, "-s3.ip.bind=127.0.0.1", "-s3.port.iceberg=0",
		"-s3.localSocket=" + filepath.Join(dir, "s3.sock"), "-filer.localSocket=" + filepath.Join(dir, "filer.sock"),
	}
	for i, name := range ports {
		addrs = append(addrs, freeAddr(t))
		_, port, _ := net.SplitHostPort(addrs[i])
		args = append(args, "-"+name+"="+port)
		if part, ok := strings.CutSuffix(name, ".port.grpc"); ok { // no flag moves these sockets
			t.Cleanup(func() { _ = os.Remove("/tmp/seaweedfs-" + part + "-grpc-" + port + ".sock") })
		}
	}
	harness.Start(t, filepath.Join(harness.Dir(t), "weed.log"), "env", append([]string{"-i", "HOME=" + dir, weed}, args...)...)
	s3, err := minio.New(addrs[0], &minio.Options{Creds: credentials.NewStaticV4(s3Key, s3Secret, ""), Region: "us-east-1", MaxRetries: 1})
	if err != nil {
		t.Fatal(err)
	}
	await(t, "the bucket", func() error { return s3.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}) })
	await(t, "versioning", func() error { return s3.EnableVersioning(t.Context(), "backups") })
	await(t, "an upload", func() error {
		_, err := s3.PutObject(t.Context(), "backups", "prod/notes.txt", strings.NewReader("x"), 1, minio.PutObjectOptions{})
		return err
	})
	return "?endpoint=http://" + addrs[0]
}

func (c *cluster) s3Command(secret string, args ...string) *process {
	c.t.Helper()
	return c.commandWith([]string{"AWS_ACCESS_KEY_ID=" + s3Key, "AWS_SECRET_ACCESS_KEY=" + secret}, args...)
}

// wantOutput waits for a command, and checks its exit code and a part of what it printed.
func (p *process) wantOutput(t *testing.T, code int, want string) {
	t.Helper()
	if got := p.Code(t); got != code || !strings.Contains(p.Printed(), want) {
		t.Fatalf("%v: got the exit code %d and\n%s\nwant %d and %q", p.Cmd.Args[1:], got, p.Tail(), code, want)
	}
}

func (p *process) awaitLog(t *testing.T, want string) {
	t.Helper()
	await(t, want, func() error {
		if !strings.Contains(p.Stderr.String(), want) {
			return errors.New(p.Tail())
		}
		return nil
	})
}

// One timeline lasts through a killed leader, a killed archiver, a restore and a purge, and then
// rebuilds the lost cluster.
func TestArchiveInS3(t *testing.T) {
	t.Parallel()
	query := startS3(t)
	url, c := "s3://backups/prod"+query, startCluster(t, "wal", 3)
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	key := filepath.Join(t.TempDir(), "key")
	write(t, key, identity.String())
	keyval := func(args ...string) *process { return c.s3Command(s3Secret, args...) }
	as := func(id string, args ...string) *process {
		return c.commandWith([]string{"AWS_ACCESS_KEY_ID=" + id, "AWS_SECRET_ACCESS_KEY=" + s3Secret}, args...)
	}
	archiveRun := []string{"archive", "run", url + "&sse=AES256", "-interval", "200ms", "-recipient", identity.Recipient().String()}
	awaitRange := func(want string) {
		t.Helper()
		await(t, "the range "+want, func() error {
			if p := keyval("archive", "list", url); p.Code(t) != 0 || !strings.Contains(p.Stdout.String(), want) {
				return errors.New(p.Tail())
			}
			return nil
		})
	}

	c.s3Command("wrong", archiveRun...).wantOutput(t, 1, "check AWS_ACCESS_KEY_ID")
	keyval("archive", "run", "s3://missing/prod"+query).wantOutput(t, 1, "create the bucket missing")
	keyval("restore", "-archive", "s3://backups/pro"+query).wantOutput(t, 1, "the archive is empty")

	large, writer := make([]byte, 1<<20), c.client()
	for i := range 6 { // so that a base is uploaded in parts
		_, _ = rand.Read(large)
		if _, err := writer.Put(t.Context(), fmt.Sprint("large", i), large); err != nil {
			t.Fatal(err)
		}
	}
	archiver := as("writer", archiveRun...)
	archiver.awaitLog(t, "stored a base")
	c.keyval("put", "k", "wanted")
	kill9(c.leader())
	c.keyval("put", "k", "after the election")
	awaitRange("r6 to r8")
	archiver.Crash()
	c.keyval("put", "k", "while the archiver was down")
	archiver = as("writer", archiveRun...)
	awaitRange("r6 to r9")
	keyval("restore", "-archive", url, "-identity", key, "-at", "r7").wantOutput(t, 0, "from revision 7, at revision 10")
	c.keyval("put", "secret", "hunter2")
	c.keyval("del", "secret")
	awaitRange("r6 to r12")
	as("reader", "archive", "verify", url, "-identity", key).wantOutput(t, 0, "7 keys at revision 12")
	c.keyval("purge", "secret")
	archiver.awaitLog(t, "stored a base")
	keyval("archive", "prune", url, "-before", "now").wantOutput(t, 0, "r12 to r12")
	c.keyval("put", "last", "write")
	awaitRange("r12 to r13")
	kill9(c.running()...)
	archiver.Crash()

	c = startCluster(t, "wal", 1)
	keyval("restore", "-archive", url, "-identity", key, "-at", "r11").wantOutput(t, 1, "does not have r11")
	keyval("restore", "-archive", url, "-identity", key).wantOutput(t, 0, "restored 8 keys from revision 13")
	keyval("get", "k").wantOutput(t, 0, "wanted")
}
