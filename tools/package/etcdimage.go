package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// etcdRepository is the name of the image in etcd's shape. kubeadm requires that it ends in /etcd. No
// registry serves it, so nothing else can be pulled in its place.
const etcdRepository = "localhost/keyval/etcd"

// etcdPrograms are the programs of etcd that ship beside keyval.
var etcdPrograms = []string{"etcdctl", "etcdutl"}

// etcdTool is one of etcdPrograms.
type etcdTool struct {
	name    string
	data    []byte
	modules modules
}

// readEtcdTools reads the programs that make package has built for a platform.
func readEtcdTools(p platform) (all []etcdTool, err error) {
	for _, name := range etcdPrograms {
		path := filepath.Join("dist", "etcd", p.os, p.arch, name)
		tool := etcdTool{name: name}
		if tool.data, err = os.ReadFile(path); err != nil {
			return nil, fmt.Errorf("%w: run make package to build it", err)
		}
		if tool.modules, err = readModules(path); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		all = append(all, tool)
	}
	return all, nil
}

// etcdImage creates an image with the paths, user and command of etcd's own.
func (r *release) etcdImage(p platform, tools []etcdTool) (err error) {
	if r.etcd.tag, err = etcdTag(p.modules, r.version); err != nil {
		return err
	}
	r.etcd.file, r.etcd.repository = "etcd-image", etcdRepository
	files := append(baseTree(),
		dir("usr/local", 0o755, 0), dir("usr/local/bin", 0o755, 0), dir("usr/share", 0o755, 0), dir("usr/share/doc", 0o755, 0),
		dir("root", 0o700, 0), dir("var/etcd", 0o755, 0), dir("var/lib/etcd", 0o755, 0), dir("usr/share/doc/keyval", 0o755, 0),
		file{name: "etc/passwd", mode: 0o644, data: []byte("root:x:0:0::/root:/\n")},
		file{name: "etc/group", mode: 0o644, data: []byte("root:x:0:\n")},
		// Installers copy etcd out of the image, so the link is the other name.
		file{name: "usr/local/bin/etcd", mode: 0o755, data: p.program.data},
		file{name: "usr/local/bin/keyval", mode: fs.ModeSymlink | 0o777, data: []byte("etcd")},
		file{name: "usr/share/doc/keyval/LICENSE", mode: 0o644, data: r.texts["LICENSE"]},
		file{name: "usr/share/doc/keyval/THIRD-PARTY-LICENSES", mode: 0o644, data: p.modules.licenses("keyval")},
	)
	for _, tool := range tools {
		files = append(files,
			file{name: "usr/local/bin/" + tool.name, mode: 0o755, data: tool.data},
			dir("usr/share/doc/"+tool.name, 0o755, 0),
			file{name: "usr/share/doc/" + tool.name + "/LICENSES", mode: 0o644, data: tool.modules.licenses(tool.name)},
		)
	}
	return r.addImage(&r.etcd, p, files, v1.Config{
		Cmd:  []string{"/usr/local/bin/etcd"}, // no entry point, because manifests name the program
		Env:  []string{"PATH=/usr/local/bin"},
		User: "0", WorkingDir: "/var/lib/etcd",
		ExposedPorts: map[string]struct{}{"2379/tcp": {}, "2380/tcp": {}},
		Labels:       r.labels("MIT AND Apache-2.0"),
	})
}

// afterRelease matches what a package version has between a release and a commit.
var afterRelease = regexp.MustCompile(`\+(\d+)\.`)

// etcdTag returns a tag such as 3.7.4-keyval.0.2.0. kubeadm compares tags as semantic versions, and
// would take keyval's own version for an ancient etcd.
func etcdTag(program modules, version string) (string, error) {
	at := slices.IndexFunc(program, func(l linked) bool { return l.path == "go.etcd.io/etcd/api/v3" })
	if at < 0 {
		return "", errors.New("the program does not contain etcd's API")
	}
	version = afterRelease.ReplaceAllString(version, ".$1.g") // a commit may be a number with a leading zero
	return strings.TrimPrefix(program[at].version, "v") + "-keyval." + strings.NewReplacer("~", ".", "+", ".").Replace(version), nil
}
