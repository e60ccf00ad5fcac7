package clientcmd

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/safejson"
	"github.com/forkbikash/keyval/client/api"
)

// A format is an output format.
type format string

const (
	formatTable format = "table" // for people; long values are truncated
	formatJSON  format = "json"  // as in the HTTP API, one document per line
	formatRaw   format = "raw"   // just the value, for shell scripts
)

// formatSetting returns the -o flag. The first format is the default.
func formatSetting(to *format, formats []format) *cmdline.Setting {
	return &cmdline.Setting{
		Name: "o", Arg: "FORMAT", NoEnv: true,
		Usage: "output format: " + strings.Join(cmdline.Words(formats), ", "), Default: string(formats[0]), Words: cmdline.Words(formats),
		Parse: cmdline.OneOf(to, formats...),
	}
}

// json prints one document on a line.
func (s *session) json(v any) error { return safejson.NewEncoder(s.stdout).Encode(v) }

// line prints words on one line, without quoting. As JSON, they are the message of a document.
func (s *session) line(words ...any) error {
	if s.format == formatJSON {
		return s.json(map[string]string{"message": strings.TrimSuffix(fmt.Sprintln(words...), "\n")})
	}
	_, err := fmt.Fprintln(s.stdout, words...)
	return err
}

// fields are the members of a JSON document that has no counterpart in the HTTP API.
type fields map[string]any

// result prints the outcome of a command: as JSON the fields, and otherwise the words.
func (s *session) result(f fields, words ...any) error {
	if s.format == formatJSON {
		return s.json(f)
	}
	return s.line(words...)
}

// maxColumn is the width up to which a cell widens its column. A longer one, such as a key, is printed
// in full, and shifts only the rest of its own row.
const maxColumn = 160

// table prints rows in columns.
func (s *session) table(rows ...[]string) error {
	widths := map[int]int{}
	for _, row := range rows {
		for i, text := range row {
			if n := utf8.RuneCountInString(text); n <= maxColumn && i < len(row)-1 {
				widths[i] = max(widths[i], n)
			}
		}
	}
	for _, row := range rows {
		padded := slices.Clone(row)
		for i := range len(row) - 1 {
			padded[i] = fmt.Sprintf("%-*s", widths[i], row[i])
		}
		if _, err := fmt.Fprintln(s.stdout, strings.Join(padded, "  ")); err != nil {
			return err
		}
	}
	return nil
}

// keyRows returns the table rows for keys, including their values if present.
func keyRows(items []api.KeyValue) (rows [][]string) {
	for _, kv := range items {
		row := []string{cell(kv.Key, len(kv.Key)), strconv.FormatUint(kv.ModRevision, 10)}
		if kv.Value != nil {
			row = append(row, cell(string(kv.Value), cmdline.MaxShown))
		}
		rows = append(rows, row)
	}
	return rows
}

func keyHeading(withValues bool) []string {
	heading := []string{"KEY", "REVISION"}
	if withValues {
		heading = append(heading, "VALUE")
	}
	return heading
}

// cell formats text for a table. It truncates text longer than limit, and quotes text that is
// empty, unprintable or otherwise ambiguous.
func cell(text string, limit int) string {
	plain := text != "" && text[0] != '"' && text == strings.TrimSpace(text) && utf8.ValidString(text) &&
		!strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
	switch {
	case len(text) > limit:
		return cmdline.QuoteTruncated(text)
	case plain:
		return text
	}
	return strconv.Quote(text)
}

// keyCount returns "1 key" or "N keys".
func keyCount(n uint64) string {
	if n == 1 {
		return "1 key"
	}
	return fmt.Sprintf("%d keys", n)
}

// firstKeyNames names as many keys as suit a message, and counts the rest.
func firstKeyNames(keys []string) string { return keyNames(keys[:min(10, len(keys))], len(keys)) }

// distinct returns list without duplicates.
func distinct(list []string) (once []string) {
	for _, s := range list {
		if !slices.Contains(once, s) {
			once = append(once, s)
		}
	}
	return once
}
