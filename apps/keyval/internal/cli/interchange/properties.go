package interchange

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

// propertySpace is the white space of a properties file.
const propertySpace = " \t\f"

// propertyEntry splits an entry into its key and its value, both still escaped.
var propertyEntry = lazyregexp.New(`^((?:[^\\=: \t\f]|\\.)*)[ \t\f]*[=:]?[ \t\f]*`)

// readProperties reads a file as java.util.Properties does.
func readProperties(in *input, _ *notes, item func(Item, int) error) error {
	var documents springDocuments
	for {
		if end, err := in.ended(); end || err != nil {
			return err
		}
		line := in.lines.now()
		entry, err := propertyLine(in, line)
		if err != nil {
			return err
		}
		if err := checkNotJoined(entry, line); err != nil {
			return err
		}
		if second := documents.pass(entry, line); second > 0 {
			return secondProperties(second)
		}
		if entry = strings.TrimLeft(entry, propertySpace); entry == "" || isPropertyComment(entry) {
			continue
		}
		m := propertyEntry().FindStringSubmatch(entry)
		key, err := unescapeProperty(m[1], line)
		if err != nil {
			return err
		}
		value, err := unescapeProperty(entry[len(m[0]):], line)
		if err != nil {
			return err
		}
		if err := item(Item{Key: key, Value: []byte(value)}, line); err != nil {
			return err
		}
	}
}

func isPropertyComment(text string) bool {
	return strings.HasPrefix(text, "#") || strings.HasPrefix(text, "!")
}

// springDocuments finds where Spring Boot begins a second document, which applies only under its own
// profile: at a line #--- or !---, unless a line next to it is a comment of the same kind.
type springDocuments struct {
	previous  string
	entries   bool // the first document has some
	separator int  // the line of the first separator after them, or 0
}

// pass takes each line. If that is an entry of a second document, it returns the line of the separator.
func (d *springDocuments) pass(text string, line int) int {
	trimmed, previous := strings.Trim(text, propertySpace), d.previous
	d.previous = trimmed
	switch {
	case trimmed == "":
	case !isPropertyComment(trimmed):
		d.entries = true
		return d.separator
	case strings.HasPrefix(previous, trimmed[:1]):
		if d.separator == line-1 {
			d.separator = 0
		}
	case d.entries && d.separator == 0 && strings.TrimRight(text[1:], propertySpace) == "---":
		d.separator = line
	}
	return 0
}

func secondProperties(line int) error {
	return refusef(line, "a second document of Spring Boot begins after #---: import each from its own file, or %s", storeWhole)
}

// propertyLine reads a line and those that continue it. A comment keeps its indentation.
func propertyLine(in *input, line int) (string, error) {
	var entry strings.Builder
	for {
		text, last, err := in.until("\r\n")
		if err == nil {
			err = in.endLine(last)
		}
		if err != nil || entry.Len() == 0 && isPropertyComment(strings.TrimLeft(text, propertySpace)) {
			return text, err
		}
		text = strings.TrimLeft(text, propertySpace)
		if backslashes := len(text) - len(strings.TrimRight(text, `\`)); backslashes%2 == 0 {
			return entry.String() + text, nil
		}
		if entry.WriteString(text[:len(text)-1]); entry.Len() > maxItem {
			return "", refusef(line, "the value is larger than any cluster can store")
		}
	}
}

// unescapeProperty replaces the escape sequences in text, which does not end in the middle of one.
func unescapeProperty(text string, line int) (string, error) {
	var b strings.Builder
	for {
		before, rest, found := strings.Cut(text, `\`)
		if b.WriteString(before); !found {
			return b.String(), nil
		}
		if rest[0] != 'u' {
			if i := strings.IndexByte("tnrf", rest[0]); i >= 0 {
				b.WriteByte("\t\n\r\f"[i])
			} else {
				b.WriteByte(rest[0])
			}
			text = rest[1:]
			continue
		}
		r, rest, ok := cutCodeUnit(text[len(before):])
		if !ok {
			return "", refusef(line, `\u needs four hexadecimal digits: for a backslash, write \\`)
		}
		if utf16.IsSurrogate(r) {
			var low rune
			low, rest, _ = cutCodeUnit(rest) // 0 if there is none
			if r = utf16.DecodeRune(r, low); r == utf8.RuneError {
				return "", refusef(line, `a \u escape is half of a surrogate pair`)
			}
		}
		b.WriteRune(r)
		text = rest
	}
}

// cutCodeUnit removes a leading \uXXXX from text.
func cutCodeUnit(text string) (unit rune, rest string, ok bool) {
	const size = len(`\uXXXX`)
	if len(text) < size || !strings.HasPrefix(text, `\u`) {
		return 0, text, false
	}
	n, err := strconv.ParseUint(text[2:size], 16, 16)
	return rune(n), text[size:], err == nil
}
