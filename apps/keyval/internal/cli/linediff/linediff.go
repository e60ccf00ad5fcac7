// Package linediff compares two values line by line, for a terminal.
package linediff

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client/api"
)

// maxDiffBytes is the size above which values are not compared line by line. Below it, the anchored
// diff takes O(n log n) time for any input.
const maxDiffBytes = 1 << 20

// Side is one of the two versions in a diff.
type Side struct {
	Kv      *api.KeyValue // nil if the key does not exist
	Unknown bool
	Source  string // the file of a version that has no revision yet
}

func (s Side) value() []byte {
	if s.Kv == nil {
		return nil
	}
	return s.Kv.Value
}

func (s Side) label() string {
	switch {
	case s.Source != "":
		return s.Source
	case s.Unknown:
		return "no longer known"
	case s.Kv == nil:
		return "does not exist"
	}
	return fmt.Sprintf("r%d", s.Kv.ModRevision)
}

// UnifiedDiff describes how a key differs between two versions, in lines that are safe for a terminal.
func UnifiedDiff(key string, from, to Side) string {
	name := session.Cell(key, len(key))
	heading := "--- " + name + " (" + from.label() + ")\n+++ " + name + " (" + to.label() + ")\n"
	a, b := from.value(), to.value()
	switch {
	case bytes.Equal(a, b):
		return heading
	case !isText(a) || !isText(b):
		return heading + fmt.Sprintf("binary value: %d -> %d bytes\n", len(a), len(b))
	case max(len(a), len(b)) > maxDiffBytes:
		return heading + fmt.Sprintf("too large to compare: %d -> %d bytes\n", len(a), len(b))
	}
	// Most values have no final newline, which is worth a remark only if the other version has one.
	if !bytes.HasSuffix(a, newline) && !bytes.HasSuffix(b, newline) {
		a, b = terminated(a), terminated(b)
	}
	return heading + session.EscapeUnprintable(hunks(a, b))
}

// hunks compares two different texts. Most values are one line, and need no search for common lines.
func hunks(a, b []byte) string {
	switch {
	case len(a) == 0 && isLine(b):
		return "@@ -0,0 +1,1 @@\n+" + string(b)
	case isLine(a) && len(b) == 0:
		return "@@ -1,1 +0,0 @@\n-" + string(a)
	case isLine(a) && isLine(b):
		return "@@ -1,1 +1,1 @@\n-" + string(a) + "+" + string(b)
	}
	_, text, _ := bytes.Cut(diff.Diff("", a, "", b), []byte("\n+++ \n"))
	return string(text)
}

// isLine reports whether text is one line with its newline.
func isLine(text []byte) bool { return len(text) > 0 && bytes.IndexByte(text, '\n') == len(text)-1 }

var newline = []byte("\n")

func terminated(text []byte) []byte {
	if len(text) == 0 {
		return nil
	}
	return append(text[:len(text):len(text)], '\n')
}

func isText(value []byte) bool { return utf8.Valid(value) && bytes.IndexByte(value, 0) < 0 }
