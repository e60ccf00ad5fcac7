package main

import (
	"archive/zip"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// Windows gets a different archive format, and no systemd unit.
func TestArchiveForWindows(t *testing.T) {
	r := release{version: "0.2.0", time: time.Date(2026, 12, 22, 11, 5, 9, 0, time.UTC), out: t.TempDir()}
	r.texts = texts{"README.md": []byte("read"), unitName: nil, configName: nil}
	p := platform{os: "windows", arch: "amd64", program: file{name: "keyval.exe", mode: 0o755, data: []byte("program")}}
	if err := r.archive(p); err != nil {
		t.Fatal(err)
	}
	z, err := zip.OpenReader(filepath.Join(r.out, "keyval_0.2.0_windows_amd64.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close() //nolint:errcheck // read-only
	var got []string
	for _, f := range z.File {
		got = append(got, filepath.Base(f.Name))
	}
	if want := []string{"README.md", "THIRD-PARTY-LICENSES", "keyval.exe"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
