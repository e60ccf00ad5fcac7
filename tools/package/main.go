// Command package builds the release artifacts: archives, .deb and .rpm packages,
// container images and a software bill of materials. It takes the programs that make cross
// has built. The same commit always produces the same bytes.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

func main() {
	r := release{out: filepath.Join("dist", "packages")} // its contents are deleted
	var epoch int64
	root := flag.String("root", "../..", "root of the repository")
	flag.StringVar(&r.describe, "version", "", "the output of git describe")
	flag.Int64Var(&epoch, "time", 0, "timestamp for all files, in seconds since 1970")
	flag.StringVar(&r.keyval, "keyval", "", "a keyval program that runs on this machine, to generate the manual")
	flag.BoolVar(&r.withEtcd, "etcd-image", false, "also build an image in etcd's shape, with the programs in dist/etcd")
	chart := flag.String("chart", "", "only add the Helm chart to the output directory, with this repository for its image")
	flag.Parse()
	r.time = time.Unix(epoch, 0).UTC()
	err := os.Chdir(*root)
	if err == nil && *chart != "" {
		err = r.chart(*chart)
	} else if err == nil {
		err = r.make(flag.Args())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "package:", err)
		os.Exit(1)
	}
}

// A release is built from one commit.
type release struct {
	describe string
	time     time.Time
	keyval   string
	version  string // in a form that package managers can compare
	out      string
	texts    texts
	withEtcd bool // also build the image in etcd's shape

	own, etcd imageSet
}

// A platform is a target that the program was built for.
type platform struct {
	os, arch string
	program  file
	modules  modules
}

// make builds the packages for the given platforms, such as linux/amd64.
func (r *release) make(platforms []string) (err error) {
	if r.version, err = packageVersion(r.describe, r.time); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(r.out), os.MkdirAll(r.out, 0o755)); err != nil {
		return err
	}
	if r.texts, err = readTexts(r.keyval); err != nil {
		return err
	}
	for _, name := range platforms {
		p, err := readPlatform(name)
		if err != nil {
			return err
		}
		steps := []func(platform) error{r.archive, r.inventory}
		if p.os == "linux" {
			steps = append(steps, r.systemPackages, r.image, r.etcdImageIfWanted)
		}
		for _, step := range steps {
			if err := step(p); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	for _, set := range []*imageSet{&r.own, &r.etcd} {
		if len(set.built) > 1 {
			if err := r.images(set); err != nil {
				return fmt.Errorf("multi-platform %s: %w", set.file, err)
			}
		}
	}
	return r.sums()
}

func (r *release) etcdImageIfWanted(p platform) error {
	if !r.withEtcd {
		return nil
	}
	tools, err := readEtcdTools(p)
	if err != nil {
		return err
	}
	return r.etcdImage(p, tools)
}

func readPlatform(name string) (p platform, err error) {
	p.os, p.arch = filepath.Split(name)
	p.os = filepath.Clean(p.os)
	p.program = file{name: "keyval", mode: 0o755}
	if p.os == "windows" {
		p.program.name += ".exe"
	}
	path := filepath.Join("dist", p.os, p.arch, p.program.name)
	if p.program.data, err = os.ReadFile(path); err != nil {
		return p, fmt.Errorf("%w: run make cross to build it", err)
	}
	p.modules, err = readModules(path)
	return p, err
}

// write writes a file of the release.
func (r *release) write(name string, data []byte) error {
	name = strings.ReplaceAll(name, "~", ".") // GitHub would rename the file, and SHA256SUMS would not name it
	return os.WriteFile(filepath.Join(r.out, name), data, 0o644)
}

// nameOf returns the file name prefix for a platform.
func (r *release) nameOf(p platform) string {
	return fmt.Sprintf("keyval_%s_%s_%s", r.version, p.os, p.arch)
}
