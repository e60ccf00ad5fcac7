package main

import (
	"fmt"
	"regexp"
	"time"
)

var (
	released = regexp.MustCompile(`^v(\d+\.\d+\.\d+)(?:-([0-9A-Za-z.]+))??(?:-(\d+)-g([0-9a-f]+))?(-dirty)?$`)
	untagged = regexp.MustCompile(`^([0-9a-f]{7,40})(-dirty)?$`)
)

// packageVersion converts the output of git describe to a version that dpkg and rpm sort
// correctly: a release candidate before its release, a build between two releases after
// the older one, and builds before the first release by time.
func packageVersion(describe string, at time.Time) (string, error) {
	if m := released.FindStringSubmatch(describe); m != nil {
		version := m[1]
		if m[2] != "" {
			version += "~" + m[2]
		}
		if m[3] != "" {
			version += "+" + m[3] + "." + m[4]
		}
		return version + dirty(m[5], m[3] != ""), nil
	}
	if m := untagged.FindStringSubmatch(describe); m != nil {
		return "0.0.0+" + at.Format("20060102150405") + "." + m[1] + dirty(m[2], true), nil
	}
	return "", fmt.Errorf("invalid version %q: use a tag such as v0.2.0, or a commit", describe)
}

func dirty(mark string, further bool) string {
	switch {
	case mark == "":
		return ""
	case further:
		return ".dirty"
	}
	return "+dirty"
}
