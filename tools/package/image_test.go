//go:build linux

package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

// The image is unpacked and run as a container would be, and its health check too.
func TestImage(t *testing.T) {
	needRoot(t)
	found, err := filepath.Glob("dist/packages/*_image_amd64.tar")
	if err != nil || len(found) != 1 {
		t.Fatalf("got %v, %v", found, err)
	}
	saved, err := tarball.ImageFromPath(found[0], nil) // as docker load reads it
	if err != nil {
		t.Fatal(err)
	}
	img := openLayout(t, found[0])
	for _, one := range []v1.Image{saved, img} {
		if err := validate.Image(one); err != nil {
			t.Fatal(err)
		}
	}
	config, err := img.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	r := root(t.TempDir())
	if err := os.Chmod(string(r), 0o755); err != nil {
		t.Fatal(err)
	}
	unpack(t, mutate.Extract(img), string(r))
	c := config.Config
	if c.User != "65532:65532" {
		t.Fatalf("its user is %s", c.User)
	}
	u := user{root: r, uid: imageUser, gid: imageUser, env: append(c.Env, addresses(t)...)}
	if c.Healthcheck.Test[0] != "CMD" || u.command(t.Context(), c.Healthcheck.Test[1:]...).Run() == nil {
		t.Errorf("without a node, %v finds one healthy", c.Healthcheck.Test)
	}
	u.serves(t, append(c.Entrypoint, c.Cmd...)...)
}

// Registries get one image with a part for each platform.
func TestImageForAllPlatforms(t *testing.T) {
	r := release{version: "0.2.0~rc.1", out: t.TempDir()}
	for _, arch := range []string{"amd64", "arm64"} {
		if err := r.image(platform{os: "linux", arch: arch, program: file{data: []byte(arch)}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.images(&r.own); err != nil {
		t.Fatal(err)
	}
	index, one := openIndex(t, filepath.Join(r.out, "keyval_0.2.0.rc.1_image.tar"))
	if tag := one.Annotations["org.opencontainers.image.ref.name"]; tag != "0.2.0-rc.1" {
		t.Errorf("its tag is %s", tag)
	}
	all, err := index.ImageIndex(one.Digest)
	if err != nil {
		t.Fatal(err)
	}
	if err := validate.Index(all); err != nil {
		t.Error(err)
	}
	manifest, err := all.IndexManifest()
	if err != nil || len(manifest.Manifests) != 2 || manifest.Manifests[1].Platform.String() != "linux/arm64" {
		t.Errorf("got %v, %v", manifest, err)
	}
}

// openLayout reads the image as registries and containerd do.
func openLayout(t *testing.T, archive string) v1.Image {
	t.Helper()
	index, one := openIndex(t, archive)
	img, err := index.Image(one.Digest)
	if err != nil {
		t.Fatal(err)
	}
	return img
}

func openIndex(t *testing.T, archive string) (index v1.ImageIndex, one v1.Descriptor) {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	unpack(t, f, dir)
	index, err = layout.ImageIndexFromPath(dir)
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := index.IndexManifest()
	if err != nil || len(manifest.Manifests) != 1 {
		t.Fatalf("got %v, %v, want one image", manifest, err)
	}
	return index, manifest.Manifests[0]
}

func unpack(t *testing.T, archive io.ReadCloser, dir string) {
	t.Helper()
	defer archive.Close() //nolint:errcheck // read-only
	tar := exec.Command("tar", "-xp", "-C", dir)
	tar.Stdin = archive
	if out, err := tar.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
