package main

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
)

// chart adds the Helm chart to the output directory. Its default image is this release's, in
// repository. Unlike helm package, it always produces the same bytes.
func (r *release) chart(repository string) (err error) {
	if r.version, err = packageVersion(r.describe, r.time); err != nil {
		return err
	}
	version := strings.ReplaceAll(r.version, "~", "-")
	edits := []struct{ file, key, old, value string }{
		{"Chart.yaml", "version", "0.0.0", version},
		{"Chart.yaml", "appVersion", `""`, r.imageTag()},
		{"values.yaml", "repository", "keyval", repository},
	}
	var files []file
	source := os.DirFS("deploy/helm")
	err = fs.WalkDir(source, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(source, name)
		if err != nil {
			return err
		}
		for _, e := range edits {
			if e.file != name {
				continue
			}
			old := []byte(e.key + ": " + e.old)
			if !bytes.Contains(data, old) {
				return fmt.Errorf("the chart's %s lacks the line %s", name, old)
			}
			data = bytes.Replace(data, old, fmt.Appendf(nil, "%s: %q", e.key, e.value), 1)
		}
		files = append(files, file{name: "keyval/" + name, mode: 0o644, data: data})
		return nil
	})
	if err != nil {
		return err
	}
	data, err := gzipped(func(w io.Writer) error { return writeTar(w, files, r.time) })
	if err != nil {
		return err
	}
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	if err := r.write("keyval-"+version+".tgz", data); err != nil {
		return err
	}
	return r.sums()
}
