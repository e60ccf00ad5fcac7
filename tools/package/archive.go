package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A file is an entry in an archive. An entry without data may be a directory. The data of a
// symbolic link is its target.
type file struct {
	name string
	mode fs.FileMode
	data []byte
	uid  int // also used as the group ID
}

func sorted(files []file) []file {
	return slices.SortedFunc(slices.Values(files), func(a, b file) int { return cmp.Compare(a.name, b.name) })
}

// writeTar writes the files sorted by name, without any detail of the build machine.
func writeTar(to io.Writer, files []file, at time.Time) error {
	w := tar.NewWriter(to)
	for _, f := range sorted(files) {
		h := &tar.Header{
			Typeflag: tar.TypeReg, Name: f.name, Mode: int64(f.mode.Perm()), Size: int64(len(f.data)),
			ModTime: at, Uid: f.uid, Gid: f.uid, Format: tar.FormatUSTAR,
		}
		if f.mode.IsDir() {
			h.Typeflag, h.Name = tar.TypeDir, f.name+"/"
		}
		if f.mode&fs.ModeSymlink != 0 {
			h.Typeflag, h.Linkname, h.Size, f.data = tar.TypeSymlink, string(f.data), 0, nil
		}
		if f.mode&fs.ModeSticky != 0 {
			h.Mode |= 0o1000
		}
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		if _, err := w.Write(f.data); err != nil {
			return err
		}
	}
	return w.Close()
}

func gzipped(write func(io.Writer) error) ([]byte, error) {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	err := errors.Join(write(w), w.Close())
	return b.Bytes(), err
}

func writeZip(to io.Writer, files []file, at time.Time) error {
	w := zip.NewWriter(to)
	for _, f := range sorted(files) {
		h := &zip.FileHeader{Name: f.name, Method: zip.Deflate, Modified: at}
		h.SetMode(f.mode)
		one, err := w.CreateHeader(h)
		if err != nil {
			return err
		}
		if _, err := one.Write(f.data); err != nil {
			return err
		}
	}
	return w.Close()
}

// archive creates the archive for manual installation.
func (r *release) archive(p platform) error {
	files := append(r.texts.archived(p), p.program, file{"THIRD-PARTY-LICENSES", 0o644, p.modules.licenses("keyval"), 0})
	for i := range files {
		files[i].name = r.nameOf(p) + "/" + files[i].name
	}
	if p.os == "windows" {
		var b bytes.Buffer
		if err := writeZip(&b, files, r.time); err != nil {
			return err
		}
		return r.write(r.nameOf(p)+".zip", b.Bytes())
	}
	packed, err := gzipped(func(w io.Writer) error { return writeTar(w, files, r.time) })
	if err != nil {
		return err
	}
	return r.write(r.nameOf(p)+".tar.gz", packed)
}

// sums writes SHA256SUMS, which sha256sum -c reads.
func (r *release) sums() error {
	all, err := os.ReadDir(r.out)
	if err != nil {
		return err
	}
	var b strings.Builder
	for _, f := range all {
		if f.Name() == "SHA256SUMS" {
			continue
		}
		data, err := os.ReadFile(filepath.Join(r.out, f.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(&b, "%x  %s\n", sha256.Sum256(data), f.Name())
	}
	return r.write("SHA256SUMS", []byte(b.String()))
}
