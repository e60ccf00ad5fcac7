package interchange

// This file finds the separator, the header and the columns of a table.

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

// tableReading tries each separator on the start of a file. It fails unless exactly one fits.
func tableReading(format Format, known hints, sample []byte) (reading, error) {
	var all, fit, valid []attempt
	for _, separator := range []byte{',', ';', '\t'} {
		if known.separator != 0 && known.separator != separator {
			continue
		}
		a := tryTable(separator, known, sample)
		if all = append(all, a); a.fits {
			fit = append(fit, a)
		}
		if a.fits && a.err == nil && !slices.ContainsFunc(valid, a.same) {
			valid = append(valid, a)
		}
	}
	if len(valid) == 0 {
		valid = fit // its parser will report the invalid line
	}
	if usual := slices.DeleteFunc(slices.Clone(valid), func(a attempt) bool { return a.format() != format }); len(usual) == 1 {
		valid = usual
	}
	switch len(valid) {
	case 0:
		return reading{}, slices.MaxFunc(all, func(a, b attempt) int { return cmp.Compare(a.split, b.split) }).refusal("")
	case 1:
		return valid[0].reading(all)
	}
	var ways []string
	for _, a := range valid {
		ways = append(ways, a.flag())
	}
	return reading{}, refusef(0, "the separator is ambiguous: use %s", joined(ways, " or "))
}

// An attempt is the result of trying a separator on the start of a file.
type attempt struct {
	*table
	fits      bool   // the rows have a key and a value; err may concern one of them
	malformed bool   // it does not fit because of its quotes
	split     int    // how many rows have the separator
	question  string // an ambiguity that the user must resolve first
	firstKey  string // of a table without a header, unless it is quoted
	items     []Item
	err       error
}

func tryTable(separator byte, known hints, sample []byte) attempt {
	a := attempt{table: &table{separator: separator}}
	rows, lines, wrong := a.sampleRows(sample)
	if a.question, a.err = a.layout(rows, lines, known); a.err != nil {
		a.malformed, a.err = wrong != nil, cmp.Or(wrong, a.err)
		return a
	}
	if a.fits = true; !a.header && !rows[a.first][0].quoted {
		a.firstKey = rows[a.first][0].text
	}
	a.err = a.read(sampled(sample), new(notes), func(item Item, _ int) error {
		a.items = append(a.items, item)
		return nil
	})
	if errors.Is(a.err, errSampleEnd) {
		a.err = nil
	}
	return a
}

// sampleRows returns the rows before any error, and the lines on which they begin. It sets split.
func (a *attempt) sampleRows(sample []byte) (rows [][]cell, lines []int, _ error) {
	in := cellInput{sampled(sample), a.separator}
	for {
		row, line, err := in.row()
		if len(row) > 1 || len(row) > 0 && err != nil {
			a.split++
		}
		switch {
		case errors.Is(err, errSampleEnd) && len(rows) == 0: // the first row is longer than the sample
			return [][]cell{append(row, cell{quoted: true})}, []int{line}, nil
		case errors.Is(err, errSampleEnd):
			return rows, lines, nil
		case err != nil || row == nil:
			return rows, lines, err
		}
		rows, lines = append(rows, row), append(lines, line)
	}
}

// errSampleEnd marks the end of a sample when the file continues.
var errSampleEnd = errors.New("the sample ends here")

func sampled(sample []byte) *input {
	r := io.Reader(bytes.NewReader(sample))
	if len(sample) == sampleSize {
		r = io.MultiReader(r, sampleEnd{})
	}
	return newInput(r)
}

type sampleEnd struct{}

func (sampleEnd) Read([]byte) (int, error) { return 0, errSampleEnd }

// reading returns the parser of the only attempt that fits, unless a doubt remains.
func (a attempt) reading(all []attempt) (reading, error) {
	for _, b := range all {
		if errors.As(b.err, new(columnsError)) && strings.IndexByte(a.firstKey, b.separator) >= 0 {
			return reading{}, b.refusal(fmt.Sprintf("; if %s is a key, use %s", shortened(a.firstKey), a.flag()))
		}
	}
	if a.question != "" {
		return reading{}, refusef(0, "%s: skip it with -format %s:header, or store it with -format %[2]s:no-header", a.question, a.format())
	}
	return reading{what: a.String, uniqueKeys: true, read: a.read}, nil
}

// refusal explains why the attempt does not fit.
func (a attempt) refusal(more string) error {
	if a.split == 0 && !a.malformed {
		return refusef(0, "the table has only one column: put a comma, a semicolon or a tab between each key and its value, and check any -format")
	}
	if wrong, ok := errors.AsType[*Error](a.err); ok {
		return refusef(wrong.Line, "as %s: %s%s", a.kind(), wrong.Reason, more)
	}
	return refusef(0, "as %s: %v%s", a.kind(), a.err, more)
}

// same reports whether two attempts found the same items. Attempts without items never count as the
// same.
func (a attempt) same(b attempt) bool {
	return len(a.items) > 0 && slices.EqualFunc(a.items, b.items, func(x, y Item) bool { return x.Key == y.Key && bytes.Equal(x.Value, y.Value) })
}

// flag returns the flag that selects the attempt's separator.
func (a attempt) flag() string {
	return "-format " + map[byte]string{',': "csv:comma", ';': "csv:semicolon", '\t': "tsv"}[a.separator]
}

// maxHeaderRow is how many rows are searched for the header.
const maxHeaderRow = 20

// layout determines the columns from the first rows, which begin on the given lines. Unless a header names
// the key and the value, only the user knows whether the first row is data: question then describes that row.
func (t *table) layout(rows [][]cell, lines []int, known hints) (question string, err error) {
	t.encoding, t.trim = -1, known.trim
	titled := true // the rows so far are titles
	for i, row := range rows[:min(len(rows), maxHeaderRow)] {
		switch {
		case known.header == no:
		case titled && t.isHeader(row):
			t.takeHeader(row, i)
			return "", nil
		case !titled && (t.isHeader(row) || len(row) > 1 && isOneOf(row[0], titles) && isOneOf(row[1], valueTitles)):
			return "", refusef(lines[i], "this may be the header, but the rows above it may be data: remove them if they are titles, or store all rows with -format %s:no-header", t.format())
		}
		titled = titled && isTitle(row)
	}
	first := slices.IndexFunc(rows, func(row []cell) bool { return !isEmpty(row) && !t.isSeparatorHint(row) && !isComment(row) })
	if first < 0 {
		return "", errors.New("there are no rows")
	}
	widest := 0
	for i := first; i < len(rows); i++ {
		if widest = max(widest, filled(rows[i])); len(rows[i]) < 2 && !isEmpty(rows[i]) {
			return "", refusef(lines[i], "the row has only one cell: add a value, or remove the row if it is a title or a note")
		}
	}
	if widest > 2 {
		return "", columnsError{widest, len(rows) == first+1 && widest%2 == 0}
	}
	t.first, t.key, t.value, t.width = first, 0, 1, 2
	if known.header == yes {
		return "", t.takeOtherHeader(rows[first:], lines[first])
	}
	if known.header == unknown {
		question = fmt.Sprintf("the first row, %s and %s, may be a header, a title or a key", shortened(rows[first][0].text), shortened(rows[first][1].text))
		if isTitle(rows[first]) { // csv:header would skip only the title
			question += " (if a header follows it, remove it first)"
		}
	}
	return question, nil
}

// takeOtherHeader takes the first of rows as a header that does not name the columns key and value.
func (t *table) takeOtherHeader(rows [][]cell, line int) error {
	header := rows[0]
	below := slices.DeleteFunc(slices.Clone(rows[1:]), isEmpty)
	switch isPaddedComment := filled(header) == 1 && isComment(header[:1]); {
	case endsIn(header[0], valueTitles) && !endsIn(header[1], valueTitles):
		return errors.New(`the first column seems to hold values, so the keys may be in the second: name the columns "key" and "value"`)
	case isPaddedComment && len(below) > 0 && namesColumns(below[0]):
		t.first += 1 + slices.IndexFunc(rows[1:], func(row []cell) bool { return !isEmpty(row) })
		return t.takeOtherHeader(below, line)
	case isPaddedComment, isTitle(header) && len(below) > 0 && namesColumns(below[0]):
		return refusef(line, `this may be a title, and the next row the header: remove the title, or name the columns "key" and "value"`)
	}
	t.takeHeader(header, t.first)
	t.key, t.value = 0, 1
	return nil
}

// columnsError reports a table with more than two columns and no header that identifies the key and
// the value.
type columnsError struct {
	columns int
	pairs   bool // a single row, possibly Redis's alternating names and values
}

func (e columnsError) Error() string {
	text := fmt.Sprintf(`there are %d columns, and no header names two of them "key" and "value"`, e.columns)
	if e.pairs {
		text += "; for the output of " + redisCommand + ", use -format redis"
	}
	return text
}

// isHeader reports whether a row names a key column and a value column.
func (t *table) isHeader(row []cell) bool {
	return column(row, "key", "name") >= 0 && column(row, "value") >= 0
}

func (t *table) takeHeader(row []cell, at int) {
	t.header, t.first, t.names, t.width = true, at+1, row, len(row)
	t.key, t.value, t.encoding = column(row, "key", "name"), column(row, "value"), column(row, "encoding")
	for _, c := range row {
		if c.padded && !c.quoted && t.trim == unknown && strings.TrimSpace(c.text) != "" {
			t.trim = yes // the author puts spaces after separators
		}
	}
}

// column returns the index of the first of names that the header has, or -1.
func column(row []cell, names ...string) int {
	for _, name := range names {
		if i := slices.IndexFunc(row, func(c cell) bool { return strings.EqualFold(strings.TrimSpace(c.text), name) }); i >= 0 {
			return i
		}
	}
	return -1
}

// isTitle reports whether a row above the header is a title or a comment rather than data.
func isTitle(row []cell) bool {
	return filled(row) <= 1 || strings.HasPrefix(row[0].text, "# ")
}

// isSeparatorHint reports whether a row is the sep=; line that Excel puts above a table.
func (t *table) isSeparatorHint(row []cell) bool {
	return filled(row) == 1 && (row[0].text == "sep=" && len(row) == 2 || row[0].quoted && row[0].text == "sep="+string(t.separator))
}

// isComment reports whether a row at the top is a comment. With a separator, it could be a key and an empty value.
func isComment(row []cell) bool { return len(row) == 1 && strings.HasPrefix(row[0].text, "#") }

func isEmpty(row []cell) bool { return filled(row) == 0 }

// filled returns the number of cells up to the last non-empty one.
func filled(row []cell) int {
	n := len(row)
	for n > 0 && !row[n-1].quoted && strings.TrimSpace(row[n-1].text) == "" {
		n--
	}
	return n
}

// titles lists common column names. They only ever cause a refusal.
var titles = strings.Fields(`key name id path property setting parameter option variable field attribute user username
	login host hostname code label item word term title type role group email mail phone city country address url uri ip port
	val content contents data text description comment status state date time number count amount price quantity token password`)

// valueTitles lists names of a value column, in several languages. Whatever is next to one may be a title too.
var valueTitles = strings.Fields(`value values wert werte valeur valeurs valor valore waarde värde verdi værdi arvo wartość hodnota
	érték değer valoare значение значення τιμή 值 値 값`)

func isOneOf(c cell, words []string) bool {
	return slices.Contains(words, strings.ToLower(strings.TrimSpace(c.text)))
}

// endsIn reports whether the last word of a cell, such as config-key, configKey or Default Value, is one of words.
func endsIn(c cell, words []string) bool {
	text := strings.ToLower(camelHump().ReplaceAllString(strings.TrimSpace(c.text), "$1 $2"))
	return slices.Contains(words, text[strings.LastIndexAny(text, " _-.")+1:])
}

var camelHump = lazyregexp.New(`(\p{Ll})(\p{Lu})`)

// namesColumns reports whether a row has the usual words of a header.
func namesColumns(row []cell) bool {
	return endsIn(row[0], titles) && endsIn(row[1], titles) || endsIn(row[0], valueTitles) || endsIn(row[1], valueTitles)
}
