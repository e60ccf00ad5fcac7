package main

import (
	"bytes"
	"cmp"
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"

	cdx "github.com/CycloneDX/cyclonedx-go"
	"github.com/google/licensecheck"
	"golang.org/x/mod/module"
)

const ours = "github.com/forkbikash/keyval/"

// modules lists the modules linked into a program, starting with the standard library.
type modules []linked

type linked struct {
	path, version, sum string
	texts              []file // its license files
	licenses           []string
}

// readModules reads the modules from the build information of the binary that is shipped.
func readModules(program string) (all modules, err error) {
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		return nil, err
	}
	env, err := exec.Command("go", "env", "GOROOT", "GOMODCACHE").Output()
	if err != nil {
		return nil, err
	}
	goroot, cache, _ := strings.Cut(strings.TrimSpace(string(env)), "\n")
	std := linked{path: "std", version: strings.TrimPrefix(info.GoVersion, "go")}
	if err := std.readLicenses(goroot); err != nil {
		return nil, err
	}
	all = modules{std}
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if strings.HasPrefix(m.Path, ours) {
			continue
		}
		one, dir, err := found(m, cache)
		if err == nil {
			err = one.readLicenses(dir)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.Path, err)
		}
		all = append(all, one)
	}
	return all, nil
}

func found(m *debug.Module, cache string) (l linked, dir string, err error) {
	if m.Replace != nil {
		m = m.Replace
	}
	path, err := module.EscapePath(m.Path)
	version, errVersion := module.EscapeVersion(m.Version)
	return linked{path: m.Path, version: m.Version, sum: m.Sum}, filepath.Join(cache, path+"@"+version), errors.Join(err, errVersion)
}

var legal = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)`)

func (l *linked) readLicenses(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() || !legal.MatchString(e.Name()) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return err
		}
		l.texts = append(l.texts, file{name: e.Name(), data: text})
		for _, m := range licensecheck.Scan(text).Match {
			if !m.IsURL && !slices.Contains(l.licenses, m.ID) {
				l.licenses = append(l.licenses, m.ID)
			}
		}
	}
	if len(l.texts) == 0 {
		return errors.New("no license file, so the module cannot be redistributed")
	}
	slices.Sort(l.licenses)
	return nil
}

// licenses returns the license text that must accompany a program.
func (all modules) licenses(program string) []byte {
	var b bytes.Buffer
	b.WriteString(program + " is made with these modules, whose licenses follow.\n")
	for _, l := range all {
		fmt.Fprintf(&b, "\n%s\n%s %s\n", strings.Repeat("=", 80), l.path, l.version)
		for _, t := range l.texts {
			fmt.Fprintf(&b, "\n--- %s\n\n%s\n", t.name, bytes.TrimSpace(t.data))
		}
	}
	return b.Bytes()
}

// inventory writes a software bill of materials, for vulnerability scanners.
func (r *release) inventory(p platform) error {
	const name = "keyval"
	root := cdx.Component{
		BOMRef: name, Type: cdx.ComponentTypeApplication, Name: name, Version: r.version,
		PackageURL: "pkg:golang/" + ours + "apps/keyval@" + r.describe,
		Licenses:   &cdx.Licenses{{License: &cdx.License{ID: "MIT"}}},
	}
	var components []cdx.Component
	var refs []string
	for _, l := range p.modules {
		url := "pkg:golang/" + l.path + "@" + l.version
		c := cdx.Component{BOMRef: url, Type: cdx.ComponentTypeLibrary, Name: l.path, Version: l.version, PackageURL: url, Licenses: &cdx.Licenses{}}
		for _, id := range l.licenses {
			*c.Licenses = append(*c.Licenses, cdx.LicenseChoice{License: &cdx.License{ID: id}})
		}
		if l.sum != "" {
			c.Properties = &[]cdx.Property{{Name: "go.sum", Value: l.sum}}
		}
		components, refs = append(components, c), append(refs, url)
	}
	slices.SortFunc(components, func(a, b cdx.Component) int { return cmp.Compare(a.BOMRef, b.BOMRef) })
	bom := cdx.NewBOM()
	bom.Metadata = &cdx.Metadata{Timestamp: r.time.Format("2006-01-02T15:04:05Z"), Component: &root}
	bom.Components = &components
	bom.Dependencies = &[]cdx.Dependency{{Ref: name, Dependencies: &refs}}
	var b bytes.Buffer
	if err := cdx.NewBOMEncoder(&b, cdx.BOMFileFormatJSON).SetPretty(true).Encode(bom); err != nil {
		return err
	}
	return r.write(r.nameOf(p)+".cdx.json", b.Bytes())
}
