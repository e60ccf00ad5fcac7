package interchange

import (
	"bytes"
	"regexp"
	"strings"
)

// YAML is not supported, but a file whose lines have commas would pass for a table.

var (
	// yamlEntry matches a line that begins an entry of a mapping or a sequence, or a document.
	yamlEntry = regexp.MustCompile(`^(?:-|---|%YAML|(?:"[^"]*"|'[^']*'|[^\s"',;=#][^,;\t=]*?):)(?: |$)`)
	// yamlOther matches the other lines of a document.
	yamlOther = regexp.MustCompile(`^(?:[ \t\]}]|\.\.\.$)`)
)

// isYAML reports whether a file has the name of a YAML file, or all lines of its sample fit YAML.
func isYAML(file string, sample []byte) bool {
	if name := plainName(file); strings.HasSuffix(name, ".yaml") || strings.HasSuffix(name, ".yml") {
		return true
	}
	if len(sample) == sampleSize {
		sample = sample[:bytes.LastIndexAny(sample, "\r\n")+1]
	}
	begun := false
	for line := range bytes.FieldsFuncSeq(sample, func(r rune) bool { return r == '\n' || r == '\r' }) {
		switch text := bytes.TrimSpace(line); {
		case len(text) == 0 || text[0] == '#':
		case !begun && yamlEntry.Match(text), begun && yamlEntry.Match(line):
			begun = true
		case !begun || !yamlOther.Match(line):
			return false
		}
	}
	return begun
}
