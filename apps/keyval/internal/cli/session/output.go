package session

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/safejson"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// A Format is an output format.
type Format string

// The formats of the flag -o.
const (
	FormatTable Format = "table" // for people; long values are truncated
	FormatJSON  Format = "json"  // as in the HTTP API, one document per line
	FormatRaw   Format = "raw"   // just the value, for shell scripts
)

// formatSetting returns the -o flag. The first format is the default.
func formatSetting(to *Format, formats []Format) *cmdline.Setting {
	return &cmdline.Setting{
		Name: "o", Alias: "output", Arg: "FORMAT", NoEnv: true,
		Usage: "output format: " + strings.Join(cmdline.Words(formats), ", ") + "; also -output", Default: string(formats[0]), Words: cmdline.Words(formats),
		Parse: cmdline.OneOf(to, formats...),
	}
}

// JSON prints one document on a line.
func (s *Session) JSON(v any) error { return safejson.WriteLine(s.Stdout, v) }

// Line prints words on one line, without quoting. As JSON, they are the message of a document.
func (s *Session) Line(words ...any) error {
	if s.Format == FormatJSON {
		return s.JSON(map[string]string{"message": strings.TrimSuffix(fmt.Sprintln(words...), "\n")})
	}
	_, err := fmt.Fprintln(s.Stdout, words...)
	return err
}

// Fields are the members of a JSON document that has no counterpart in the HTTP API.
type Fields map[string]any

// Result prints the outcome of a command: as JSON the fields, and otherwise the words.
func (s *Session) Result(f Fields, words ...any) error {
	if s.Format == FormatJSON {
		return s.JSON(f)
	}
	return s.Line(words...)
}

// maxColumn is the width up to which a cell widens its column. A longer one, such as a key, is printed
// in full, and shifts only the rest of its own row.
const maxColumn = 160

// Table prints rows in columns.
func (s *Session) Table(rows ...[]string) error {
	var widths []int
	for _, row := range rows {
		for i := range len(row) - 1 {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			if n := utf8.RuneCountInString(row[i]); n <= maxColumn {
				widths[i] = max(widths[i], n)
			}
		}
	}
	spaces := strings.Repeat(" ", maxColumn+len("  "))
	var line []byte
	for _, row := range rows {
		line = line[:0]
		for i, text := range row {
			if line = append(line, text...); i < len(row)-1 {
				line = append(line, spaces[:max(0, widths[i]-utf8.RuneCountInString(text))+len("  ")]...)
			}
		}
		line = append(line, '\n')
		if _, err := s.Stdout.Write(line); err != nil {
			return err
		}
	}
	return nil
}

// KeyRows returns the table rows for keys, including their values if present.
func KeyRows(items []api.KeyValue) [][]string {
	rows := make([][]string, 0, len(items))
	for _, kv := range items {
		row := append(make([]string, 0, 3), Cell(kv.Key, len(kv.Key)), strconv.FormatUint(kv.ModRevision, 10))
		if kv.Value != nil {
			row = append(row, ValueCell(kv.Value))
		}
		rows = append(rows, row)
	}
	return rows
}

// KeyHeading returns the heading of a table of keys.
func KeyHeading(withValues bool) []string {
	heading := []string{"KEY", "REVISION"}
	if withValues {
		heading = append(heading, "VALUE")
	}
	return heading
}

// Cell formats text for a table. It truncates text longer than limit, and quotes text that is
// empty, unprintable or otherwise ambiguous.
func Cell(text string, limit int) string {
	switch {
	case len(text) > limit:
		return cmdline.QuoteTruncated(text)
	case text != "" && text[0] != '"' && text == strings.TrimSpace(text) && isPrintable(text):
		return text
	}
	return strconv.Quote(text)
}

func isPrintable(text string) bool {
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' {
			return utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
		}
	}
	return true
}

// ValueCell is [Cell] for a value. Its cost does not depend on the value's size.
func ValueCell(value []byte) string {
	if len(value) > cmdline.MaxShown {
		return cmdline.QuoteTruncated(value)
	}
	return Cell(string(value), cmdline.MaxShown)
}

// KeyCount returns "1 key" or "N keys".
func KeyCount(n uint64) string {
	if n == 1 {
		return "1 key"
	}
	return fmt.Sprintf("%d keys", n)
}

// FirstKeyNames names as many keys as suit a message, and counts the rest.
func FirstKeyNames(keys []string) string { return KeyNames(keys[:min(10, len(keys))], len(keys)) }

// Distinct returns list without duplicates.
func Distinct(list []string) (once []string) {
	for _, s := range list {
		if !slices.Contains(once, s) {
			once = append(once, s)
		}
	}
	return once
}

// ExactTime formats an end of a range. A rounded time might be outside it.
func ExactTime(t time.Time) string { return t.Local().Format("2006-01-02T15:04:05.000-07:00") }

// Counted formats n with the singular or plural of noun.
func Counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// OneLine quotes text from a node if it is not safe for a terminal.
func OneLine(text string) string { return Cell(text, len(text)) }

// OptionalCell returns a cell for a text that may be empty.
func OptionalCell(text string) string {
	if text == "" {
		return "-"
	}
	return Cell(text, len(text))
}

// KeyNames lists the first keys of count.
func KeyNames(keys []string, count int) string {
	var names []string
	for _, key := range keys {
		names = append(names, strconv.Quote(key))
	}
	if count > len(keys) {
		names = append(names, fmt.Sprintf("and %d more", count-len(keys)))
	}
	return strings.Join(names, ", ")
}

// Note prints a message on standard error, so that it does not mix with the output.
func (s *Session) Note(format string, args ...any) {
	_, _ = fmt.Fprintf(s.Stderr, "keyval: "+format+"\n", args...)
}

// Deleted prints the result of a deletion. The raw format is the number of deleted keys.
func (s *Session) Deleted(done client.Written, err error) error {
	switch {
	case err != nil:
		return err
	case s.Format == FormatJSON:
		return s.JSON(api.WriteResponse{Revision: done.Revision, Deleted: &done.Deleted})
	case s.Format == FormatRaw:
		return s.Line(done.Deleted)
	}
	return s.Line("deleted", KeyCount(done.Deleted)+", revision", done.Revision)
}

// Seconds formats a number of seconds as a duration.
func Seconds(n uint64) string { return (time.Duration(n) * time.Second).String() }

// EscapeUnprintable writes unprintable characters, other than tabs and newlines, as Go escapes.
func EscapeUnprintable(text string) string {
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

// ClusterName describes a cluster by its id and members, which may come from any file.
func ClusterName(id string, members []string) string {
	if len(members) == 0 {
		return EscapeUnprintable(id)
	}
	return EscapeUnprintable(fmt.Sprintf("%s (%s)", id, strings.Join(members, ", ")))
}

// Without returns the elements of all that are not among these.
func Without(all, these []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(id string) bool { return slices.Contains(these, id) })
}

// ReportInterruption reports that the watch was interrupted or, if why is nil, that it has resumed.
func (s *Session) ReportInterruption(why error) {
	if why == nil {
		_, _ = fmt.Fprintln(s.Stderr, "keyval: the watch has resumed; no events were missed")
		return
	}
	d := nodeDialer{token: s.token != nil, login: s.Login != nil, withCA: s.TLSConfig != nil}
	if words, _ := d.explainTLSError(strings.TrimPrefix(s.Endpoints[0], "https://"), why); words != "" {
		s.Note("the watch is interrupted, and cannot use a node that answers: %s", words)
		return
	}
	if !errors.As(why, new(*client.Error)) {
		why = address.PlainError(why)
	}
	s.Note("the watch was interrupted, waiting for a node: %s", Cause(why))
}
