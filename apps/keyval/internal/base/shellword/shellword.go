// Package shellword quotes the arguments of commands that keyval prints for the user to run.
package shellword

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

var plainWord = lazyregexp.New(`^[\w./:,@%+-]+$`)

// Quote quotes text for a POSIX shell, without unprintable characters.
func Quote(text string) string {
	switch {
	case plainWord().MatchString(text):
		return text
	case utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }):
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	quoted := []byte("$'")
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			quoted = fmt.Appendf(quoted, `\%03o`, c)
		} else {
			quoted = append(quoted, c)
		}
	}
	return string(quoted) + "'"
}
