package main

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"io"
	"io/fs"
	"path"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/partial"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const (
	imageUser = 65532 // the usual user of images without a shell
	imageData = "/var/lib/keyval"
	imageHome = "/home/keyval"
)

// An imageSet is one image, for each platform that was built so far.
type imageSet struct {
	file            string // part of the names of its archives
	repository, tag string
	built           []v1.Image
}

func dir(name string, mode fs.FileMode, uid int) file {
	return file{name: name, mode: fs.ModeDir | mode, uid: uid}
}

// baseTree returns the files of every image: enough for HTTPS and temporary files.
func baseTree() []file {
	var roots bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			_ = pem.Encode(&roots, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}) // writing to a buffer cannot fail
		}
	}
	return []file{
		dir("etc", 0o755, 0), dir("etc/ssl", 0o755, 0), dir("etc/ssl/certs", 0o755, 0),
		dir("usr", 0o755, 0), dir("var", 0o755, 0), dir("var/lib", 0o755, 0), dir("tmp", 0o777|fs.ModeSticky, 0),
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, data: roots.Bytes()},
	}
}

func (r *release) imageTag() string {
	return strings.NewReplacer("~", "-", "+", "-").Replace(r.version)
}

// image creates keyval's own image: the program, and enough for a login and a data directory.
func (r *release) image(p platform) error {
	r.own.file, r.own.repository = "image", "docker.io/library/keyval"
	r.own.tag = r.imageTag()
	files := append(baseTree(),
		dir("home", 0o755, 0), dir("usr/bin", 0o755, 0), dir(imageHome[1:], 0o700, imageUser), dir(imageData[1:], 0o700, imageUser),
		file{name: "etc/passwd", mode: 0o644, data: []byte("root:x:0:0::/:/\nkeyval:x:65532:65532::" + imageHome + ":/\n")},
		file{name: "etc/group", mode: 0o644, data: []byte("root:x:0:\nkeyval:x:65532:\n")},
		file{name: "usr/bin/keyval", mode: 0o755, data: p.program.data},
	)
	return r.addImage(&r.own, p, files, v1.Config{
		Entrypoint: []string{"/usr/bin/keyval"}, Cmd: []string{"serve"},
		// A state that keyval restore saved in the container would be lost with it. On the volume, it asks for -save.
		Env:  []string{"PATH=/usr/bin", "KEYVAL_DIR=" + imageData, "XDG_STATE_HOME=" + imageData},
		User: "65532:65532", WorkingDir: imageHome,
		Volumes:      map[string]struct{}{imageData: {}},
		ExposedPorts: map[string]struct{}{"11000/tcp": {}, "12000/tcp": {}},
		// Check liveness, not readiness: a node that is waiting for a quorum is not ready,
		// but must not be restarted.
		Healthcheck: &v1.HealthConfig{Test: []string{"CMD", "/usr/bin/keyval", "ready", "-live"}, Interval: 10 * time.Second, Timeout: 6 * time.Second},
		Labels:      r.labels("MIT"),
	})
}

func (r *release) labels(licenses string) map[string]string {
	return map[string]string{
		"org.opencontainers.image.title": "keyval", "org.opencontainers.image.version": r.version,
		"org.opencontainers.image.source": repository, "org.opencontainers.image.licenses": licenses,
	}
}

func (r *release) build(p platform, files []file, c v1.Config) (v1.Image, error) {
	var layer bytes.Buffer
	if err := writeTar(&layer, files, r.time); err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(layer.Bytes())), nil }
	packed, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: r.time}
	img := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	img, err = mutate.Append(img, mutate.Addendum{Layer: packed, History: v1.History{Created: created, CreatedBy: "make package"}})
	if err != nil {
		return nil, err
	}
	config, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}
	config = config.DeepCopy()
	config.OS, config.Architecture, config.Created = p.os, p.arch, created
	config.Config = c
	return mutate.ConfigFile(img, config)
}

// addImage creates a single-platform image archive that every version of docker load accepts.
func (r *release) addImage(set *imageSet, p platform, files []file, c v1.Config) error {
	img, err := r.build(p, files, c)
	if err != nil {
		return err
	}
	set.built = append(set.built, img)
	manifest, err := img.Manifest()
	if err != nil {
		return err
	}
	name := strings.TrimPrefix(set.repository, "docker.io/library/") + ":" + set.tag
	saved := []map[string]any{{"Config": blobName(manifest.Config.Digest), "RepoTags": []string{name}, "Layers": []string{blobName(manifest.Layers[0].Digest)}}}
	text, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	one, blobs, err := contents(img)
	if err != nil {
		return err
	}
	return r.writeImage(set, "_"+p.arch, one, append(blobs, file{name: "manifest.json", mode: 0o644, data: text}))
}

// images creates an archive with a multi-platform image, in the form that registries use.
func (r *release) images(set *imageSet) error {
	index := v1.IndexManifest{SchemaVersion: 2, MediaType: types.OCIImageIndex}
	var all []file
	for _, img := range set.built {
		one, blobs, err := contents(img)
		if err != nil {
			return err
		}
		index.Manifests = append(index.Manifests, one)
		all = append(all, blobs...)
	}
	text, err := json.Marshal(index)
	if err != nil {
		return err
	}
	digest, size, err := v1.SHA256(bytes.NewReader(text))
	if err != nil {
		return err
	}
	both := v1.Descriptor{MediaType: types.OCIImageIndex, Size: size, Digest: digest}
	return r.writeImage(set, "", both, append(all, file{name: blobName(digest), mode: 0o644, data: text}))
}

// contents returns the descriptor and the blobs of an image.
func contents(img v1.Image) (one v1.Descriptor, blobs []file, err error) {
	described, err := partial.Descriptor(img)
	if err != nil {
		return one, nil, err
	}
	config, err := img.ConfigFile()
	if err != nil {
		return one, nil, err
	}
	described.ArtifactType = "" // an ordinary image, not an artifact
	described.Platform = &v1.Platform{OS: config.OS, Architecture: config.Architecture}
	manifest, err := img.RawManifest()
	if err != nil {
		return one, nil, err
	}
	configText, err := img.RawConfigFile()
	if err != nil {
		return one, nil, err
	}
	name, err := img.ConfigName()
	if err != nil {
		return one, nil, err
	}
	blobs = []file{{name: blobName(described.Digest), mode: 0o644, data: manifest}, {name: blobName(name), mode: 0o644, data: configText}}
	layers, err := img.Layers()
	if err != nil {
		return one, nil, err
	}
	for _, l := range layers {
		digest, err := l.Digest()
		if err != nil {
			return one, nil, err
		}
		packed, err := l.Compressed()
		if err != nil {
			return one, nil, err
		}
		data, err := io.ReadAll(packed)
		if err != nil {
			return one, nil, err
		}
		blobs = append(blobs, file{name: blobName(digest), mode: 0o644, data: data})
	}
	return *described, blobs, nil
}

func blobName(h v1.Hash) string { return path.Join("blobs", h.Algorithm, h.Hex) }

// writeImage writes an OCI image layout as an archive.
func (r *release) writeImage(set *imageSet, suffix string, one v1.Descriptor, blobs []file) error {
	one.Annotations = map[string]string{
		"org.opencontainers.image.ref.name": set.tag, "io.containerd.image.name": set.repository + ":" + set.tag,
	}
	index, err := json.Marshal(v1.IndexManifest{SchemaVersion: 2, MediaType: types.OCIImageIndex, Manifests: []v1.Descriptor{one}})
	if err != nil {
		return err
	}
	var b bytes.Buffer
	err = writeTar(&b, append(blobs,
		file{name: "oci-layout", mode: 0o644, data: []byte(`{"imageLayoutVersion":"1.0.0"}`)},
		file{name: "index.json", mode: 0o644, data: index},
	), r.time)
	if err != nil {
		return err
	}
	return r.write("keyval_"+r.version+"_"+set.file+suffix+".tar", b.Bytes())
}
