package main

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"strings"
)

// texts holds the files that ship with the program, by their name in an archive.
type texts map[string][]byte

// Names of the files that only Linux needs.
const (
	unitName         = "keyval.service"
	configName       = "keyval.env"
	backupUnitName   = "keyval-backup.service"
	backupTimerName  = "keyval-backup.timer"
	backupConfigName = "keyval-backup.env"
	backupScriptName = "backup.sh"

	archiveUnitName   = "keyval-archive.service"
	archiveConfigName = "keyval-archive.env"
	verifyUnitName    = "keyval-archive-verify.service"
	verifyTimerName   = "keyval-archive-verify.timer"
)

// linuxFiles maps those names to their paths in the repository.
var linuxFiles = map[string]string{
	unitName:         "deploy/package/keyval.service",
	configName:       "deploy/package/keyval.env",
	backupUnitName:   "deploy/package/keyval-backup.service",
	backupTimerName:  "deploy/package/keyval-backup.timer",
	backupConfigName: "deploy/package/keyval-backup.env",
	backupScriptName: "deploy/package/backup.sh",

	archiveUnitName:   "deploy/package/keyval-archive.service",
	archiveConfigName: "deploy/package/keyval-archive.env",
	verifyUnitName:    "deploy/package/keyval-archive-verify.service",
	verifyTimerName:   "deploy/package/keyval-archive-verify.timer",
}

// readTexts collects files from the repository, and the manual and completions that the
// program generates.
func readTexts(keyval string) (texts, error) {
	t := texts{}
	paths := map[string]string{"LICENSE": "LICENSE", "README.md": "README.md"}
	maps.Copy(paths, linuxFiles)
	for name, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		t[name] = text
	}
	for name, args := range map[string][]string{
		"man/keyval.1":            {"__manual"},
		"completions/keyval.bash": {"completion", "bash"},
		"completions/_keyval":     {"completion", "zsh"},
		"completions/keyval.fish": {"completion", "fish"},
	} {
		text, err := exec.Command(keyval, args...).Output()
		if err != nil {
			return nil, fmt.Errorf("%s %s: %w", keyval, strings.Join(args, " "), err)
		}
		t[name] = text
	}
	return t, nil
}

// archived returns the files for a platform's archive.
func (t texts) archived(p platform) (all []file) {
	for name, text := range t {
		if p.os == "linux" || linuxFiles[name] == "" {
			all = append(all, file{name: name, mode: 0o644, data: text})
		}
	}
	return all
}

// packagedUnit returns a systemd unit, adjusted to the path at which packages install
// the program.
func (t texts) packagedUnit(name string) ([]byte, error) {
	byHand, packaged := []byte("/usr/local/bin/keyval "), []byte("/usr/bin/keyval ")
	if !bytes.Contains(t[name], byHand) {
		return nil, errors.New(name + " does not start /usr/local/bin/keyval")
	}
	return bytes.ReplaceAll(t[name], byHand, packaged), nil
}
