//go:build linux

package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"golang.org/x/mod/semver"
)

// The image runs as kubeadm's pod does. etcd's programs take minutes to build, so they are stand-ins.
func TestEtcdImage(t *testing.T) {
	needRoot(t)
	p, err := readPlatform("linux/amd64")
	if err != nil {
		t.Fatal(err)
	}
	rel := release{version: "0.2.0", out: t.TempDir(), texts: texts{"LICENSE": []byte("MIT")}}
	var tools []etcdTool
	for _, name := range etcdPrograms {
		tools = append(tools, etcdTool{name, []byte(name), p.modules})
	}
	if err := rel.etcdImage(p, tools); err != nil {
		t.Fatal(err)
	}
	archive := filepath.Join(rel.out, "keyval_0.2.0_etcd-image_amd64.tar")
	img := openLayout(t, archive)
	config, err := img.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	c, r := config.Config, root(t.TempDir())
	if c.User != "0" || len(c.Entrypoint) > 0 {
		t.Errorf("its user is %s and its entry point %v, want root and none", c.User, c.Entrypoint)
	}
	unpack(t, mutate.Extract(img), string(r))
	for _, name := range etcdPrograms {
		info, err := os.Stat(r.path(filepath.Join(strings.TrimPrefix(c.Env[0], "PATH="), name)))
		if err != nil || info.Mode() != 0o755 || !strings.Contains(r.read(t, "/usr/share/doc/"+name+"/LICENSES"), "Apache License") {
			t.Errorf("%s or its license is missing: %v", name, err)
		}
	}

	own := addresses(t)
	client, peer := "http://"+strings.TrimPrefix(own[0], "KEYVAL_HADDR="), "http://"+strings.TrimPrefix(own[1], "KEYVAL_RADDR=")
	u := user{root: r, env: c.Env}
	version, _, _ := strings.Cut(rel.etcd.tag, "-")
	if got := u.run(t, append(c.Cmd, "--version")...); !strings.HasPrefix(got, "etcd Version: "+version+"\n") {
		t.Errorf("its tag is %s, but it says %q", rel.etcd.tag, got)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	node := u.command(ctx, append(c.Cmd, "--name=a", "--data-dir=/var/lib/etcd", "--listen-client-urls="+client, "--advertise-client-urls="+client,
		"--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer, "--initial-cluster=a="+peer)...)
	var said strings.Builder
	node.Stdout, node.Stderr = &said, &said
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- node.Wait() }()
	ready := func() *exec.Cmd {
		return u.command(t.Context(), "/usr/local/bin/keyval", "ready", "-haddr", strings.TrimPrefix(client, "http://"))
	}
	for late := time.After(2 * time.Minute); ready().Run() != nil; {
		select {
		case <-late:
			out, _ := ready().CombinedOutput()
			t.Fatalf("it is not ready: %s", out)
		case err := <-ended:
			t.Fatalf("it ended with %v:\n%s", err, &said)
		case <-time.After(50 * time.Millisecond):
		}
	}
	stop()
	<-ended //nolint:errcheck // it was stopped
}

// kubeadm upgrades only to a tag that is a higher semantic version.
func TestEtcdTagsAscend(t *testing.T) {
	previous := "v3.7.4-0" // etcd's own
	for _, version := range []string{"0.0.0+20261222110509.0123456", "0.2.0", "0.2.0+3.abc1234.dirty", "0.2.0+12.abc1234", "0.2.1~rc.1", "0.10.0"} {
		tag, err := etcdTag(modules{{path: "go.etcd.io/etcd/api/v3", version: "v3.7.4"}}, version)
		if err != nil || strings.ContainsAny(tag, "+~") || semver.Compare("v"+tag, previous) <= 0 {
			t.Errorf("%s: got %s, %v, want a tag above %s", version, tag, err, previous)
		}
		previous = "v" + tag
	}
}
