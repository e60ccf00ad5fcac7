package main

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	"github.com/goreleaser/nfpm/v2/rpm"
)

const repository = "https://github.com/forkbikash/keyval"

// systemPackages builds the .deb and .rpm packages.
func (r *release) systemPackages(p platform) (err error) {
	stage, err := os.MkdirTemp("", "keyval-package-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(stage)) }()
	contents, err := r.installed(p, stage)
	if err != nil {
		return err
	}
	for _, f := range []struct {
		name    string
		make    nfpm.Packager
		depends string // the dependency that provides useradd
	}{{"deb", deb.Default, "passwd"}, {"rpm", rpm.DefaultRPM, "/usr/sbin/useradd"}} {
		info := r.describePackage(p)
		info.Depends = []string{f.depends}
		for _, c := range contents {
			one, fileInfo := *c, *c.FileInfo // copies, since the packager modifies them
			one.FileInfo = &fileInfo
			info.Contents = append(info.Contents, &one)
		}
		if err := nfpm.PrepareForPackager(nfpm.WithDefaults(info), f.name); err != nil {
			return err
		}
		var b bytes.Buffer
		if err := f.make.Package(info, &b); err != nil {
			return err
		}
		if err := r.write(f.make.ConventionalFileName(info), b.Bytes()); err != nil {
			return err
		}
	}
	return nil
}

func (r *release) describePackage(p platform) *nfpm.Info {
	script := func(name string) string { return filepath.Join("deploy", "package", name) }
	const summary = "replicated key-value store"
	return &nfpm.Info{
		Name: "keyval", Arch: p.arch, Platform: p.os, Version: r.version, VersionSchema: "none", MTime: r.time,
		Section: "database", Priority: "optional", Homepage: repository, License: "MIT",
		Maintainer:  "forkbikash <forkbikash@users.noreply.github.com>",
		Description: summary + "\nkeyval keeps keys and values on several machines that agree through Raft.",
		Overridables: nfpm.Overridables{
			Scripts: nfpm.Scripts{
				PostInstall: script("postinstall.sh"), PreRemove: script("preremove.sh"), PostRemove: script("postremove.sh"),
			},
			RPM: nfpm.RPM{Summary: summary, BuildHost: "localhost", Compression: "gzip"},
		},
	}
}

// installed writes the files to install into stage and returns their destinations.
func (r *release) installed(p platform, stage string) (files.Contents, error) {
	units := texts{}
	for _, name := range []string{unitName, archiveUnitName, verifyUnitName} {
		unit, err := r.texts.packagedUnit(name)
		if err != nil {
			return nil, err
		}
		units[name] = unit
	}
	manual, err := gzipped(func(w io.Writer) error {
		_, err := w.Write(r.texts["man/keyval.1"])
		return err
	})
	if err != nil {
		return nil, err
	}
	copyright := append(bytes.Clone(r.texts["LICENSE"]), "\n"+string(p.modules.licenses("keyval"))...)
	var all files.Contents
	for _, f := range []struct {
		to       string
		data     []byte
		mode     fs.FileMode
		kind     string
		packager string // empty for all packagers
	}{
		{to: "/usr/bin/keyval", data: p.program.data, mode: 0o755},
		{to: "/usr/lib/systemd/system/keyval.service", data: units[unitName]},
		{to: "/usr/lib/systemd/system/keyval-backup.service", data: r.texts[backupUnitName]},
		{to: "/usr/lib/systemd/system/keyval-backup.timer", data: r.texts[backupTimerName]},
		{to: "/usr/lib/systemd/system/keyval-archive.service", data: units[archiveUnitName]},
		{to: "/usr/lib/systemd/system/keyval-archive-verify.service", data: units[verifyUnitName]},
		{to: "/usr/lib/systemd/system/keyval-archive-verify.timer", data: r.texts[verifyTimerName]},
		// The settings may contain tokens, and systemd reads them as root. A .deb has only their templates,
		// which postinstall.sh copies.
		{to: "/etc/keyval.env", data: r.texts[configName], mode: 0o600, kind: files.TypeConfigNoReplace, packager: "rpm"},
		{to: "/etc/keyval-backup.env", data: r.texts[backupConfigName], mode: 0o600, kind: files.TypeConfigNoReplace, packager: "rpm"},
		{to: "/etc/keyval-archive.env", data: r.texts[archiveConfigName], mode: 0o600, kind: files.TypeConfigNoReplace, packager: "rpm"},
		{to: "/usr/share/keyval/keyval.env", data: r.texts[configName]},
		{to: "/usr/share/keyval/keyval-backup.env", data: r.texts[backupConfigName]},
		{to: "/usr/share/keyval/keyval-archive.env", data: r.texts[archiveConfigName]},
		{to: "/usr/share/keyval/backup.sh", data: r.texts[backupScriptName], mode: 0o755},
		{to: "/usr/share/man/man1/keyval.1.gz", data: manual},
		{to: "/usr/share/doc/keyval/copyright", data: copyright},
		{to: "/usr/share/bash-completion/completions/keyval", data: r.texts["completions/keyval.bash"]},
		{to: "/usr/share/fish/vendor_completions.d/keyval.fish", data: r.texts["completions/keyval.fish"]},
		{to: "/usr/share/zsh/vendor-completions/_keyval", data: r.texts["completions/_keyval"], packager: "deb"},
		{to: "/usr/share/zsh/site-functions/_keyval", data: r.texts["completions/_keyval"], packager: "rpm"},
	} {
		from := filepath.Join(stage, strings.ReplaceAll(f.to, "/", "-"))
		if err := os.WriteFile(from, f.data, 0o600); err != nil {
			return nil, err
		}
		if f.mode == 0 {
			f.mode = 0o644
		}
		all = append(all, &files.Content{
			Source: from, Destination: f.to, Type: f.kind, Packager: f.packager,
			FileInfo: &files.ContentFileInfo{Owner: "root", Group: "root", Mode: f.mode, MTime: r.time},
		})
	}
	return all, nil
}
