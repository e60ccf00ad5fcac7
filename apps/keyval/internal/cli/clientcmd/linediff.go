package clientcmd

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/forkbikash/keyval/client/api"
)

// maxDiffBytes is the size above which values are not compared line by line. Below it, the anchored
// diff takes O(n log n) time for any input.
const maxDiffBytes = 1 << 20

// side is one of the two versions in a diff.
type side struct {
	kv      *api.KeyValue // nil if the key does not exist
	unknown bool
	source  string // the file of a version that has no revision yet
}

func (s side) value() []byte {
	if s.kv == nil {
		return nil
	}
	return s.kv.Value
}

func (s side) label() string {
	switch {
	case s.source != "":
		return s.source
	case s.unknown:
		return "no longer known"
	case s.kv == nil:
		return "does not exist"
	}
	return fmt.Sprintf("r%d", s.kv.ModRevision)
}

// unifiedDiff describes how a key differs between two versions, in lines that are safe for a terminal.
func unifiedDiff(key string, from, to side) string {
	name := cell(key, len(key))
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
	return heading + escapeUnprintable(hunks(a, b))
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

// escapeUnprintable writes unprintable characters, other than tabs and newlines, as Go escapes.
func escapeUnprintable(text string) string {
	var b strings.Builder
	b.Grow(len(text))
	for _, r := range text {
		if r == '\n' || r == '\t' || unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
