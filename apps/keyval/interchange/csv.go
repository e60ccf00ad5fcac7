package interchange

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/forkbikash/keyval/client/api"
)

// table is a file of rows, and what is known of it.
type table struct {
	separator byte
	trim      hint // spaces around cells are no part of them
	header    bool
	first     int    // rows before the first key: titles and the header
	names     []cell // the header
	width     int    // cells that a row can have

	key, value, encoding int // the columns; encoding is -1 if there is none
}

var separatorWords = map[byte]string{',': "commas", ';': "semicolons", '\t': "tabs"}

func (t *table) String() string {
	header := "without a header"
	if t.header {
		header = "with a header"
	}
	name := "CSV"
	if t.separator == '\t' {
		name = "TSV"
	}
	return fmt.Sprintf("%s with %s, %s", name, separatorWords[t.separator], header)
}

// headerWithin is how many rows may stand above the header.
const headerWithin = 20

// layout finds the columns by the first rows. Where rows leave it open whether they begin
// with a header, question asks for a hint.
func (t *table) layout(rows [][]cell, known tableHints) (question string, err error) {
	t.encoding, t.trim = -1, known.trim
	if known.header != no {
		for i, row := range rows[:min(len(rows), headerWithin)] {
			if t.isHeader(row) {
				t.takeHeader(row, i)
				return "", nil
			}
			if !isTitle(row) {
				break
			}
		}
	}
	first := slices.IndexFunc(rows, func(row []cell) bool { return !isEmpty(row) && !t.tellsSeparator(row) && !isComment(row) })
	if first < 0 {
		return "", fmt.Errorf("there are no rows")
	}
	widest := 0
	for _, row := range rows[first:] {
		if !isEmpty(row) {
			widest = max(widest, filled(row))
			if len(row) < 2 {
				return "", fmt.Errorf("there are rows without a second column")
			}
		}
	}
	if widest > 2 {
		return "", columnsError{widest, len(rows) == first+1 && widest%2 == 0}
	}
	t.first, t.key, t.value, t.width = first, 0, 1, 2
	if known.header == yes {
		t.takeHeader(rows[first], first)
		t.key, t.value = 0, 1
		return "", nil
	}
	if known.header == unknown && looksLikeHeader(rows[first], rows[first+1:]) {
		question = fmt.Sprintf("the first row, %s and %s, may be a header", shortened(rows[first][0].text), shortened(rows[first][1].text))
	}
	return question, nil
}

// columnsError is a number of columns of which it is not known which to take.
type columnsError struct {
	columns int
	pairs   bool // it is one row, which may be what Redis has in turns
}

func (e columnsError) Error() string {
	text := fmt.Sprintf(`there are %d columns, and no header names two of them "key" and "value"`, e.columns)
	if e.pairs {
		text += "; if they are from Redis, they have lost their quotes: import the output of " + askRedis + " unmodified"
	}
	return text
}

// isHeader says whether a row names a key and a value.
func (t *table) isHeader(row []cell) bool {
	return column(row, "key", "name") >= 0 && column(row, "value") >= 0
}

func (t *table) takeHeader(row []cell, at int) {
	t.header, t.first, t.names, t.width = true, at+1, row, len(row)
	t.key, t.value, t.encoding = column(row, "key", "name"), column(row, "value"), column(row, "encoding")
	for _, c := range row {
		if c.padded && !c.quoted && t.trim == unknown && strings.TrimSpace(c.text) != "" {
			t.trim = yes // whoever wrote it puts spaces behind separators
		}
	}
}

// column is where the first of the names stands that a header has; -1 for none.
func column(row []cell, names ...string) int {
	for _, name := range names {
		if i := slices.IndexFunc(row, func(c cell) bool { return strings.EqualFold(strings.TrimSpace(c.text), name) }); i >= 0 {
			return i
		}
	}
	return -1
}

// isTitle says whether a row above the header is none of the table's: a title, or a comment.
func isTitle(row []cell) bool {
	return filled(row) <= 1 || strings.HasPrefix(row[0].text, "#")
}

// tellsSeparator says whether a row is sep=; as Excel has it above a table.
func (t *table) tellsSeparator(row []cell) bool {
	return filled(row) == 1 && (row[0].text == "sep=" && len(row) == 2 || row[0].quoted && row[0].text == "sep="+string(t.separator))
}

// isComment says whether a row at the top is one, and has no value.
func isComment(row []cell) bool { return filled(row) == 1 && strings.HasPrefix(row[0].text, "#") }

func isEmpty(row []cell) bool { return filled(row) == 0 }

// filled is how many cells there are up to the last that is not empty.
func filled(row []cell) int {
	n := len(row)
	for n > 0 && !row[n-1].quoted && strings.TrimSpace(row[n-1].text) == "" {
		n--
	}
	return n
}

// titles are what columns are often called, other than "key" and "value".
var titles = strings.Fields(`key name id path property setting parameter option variable field attribute user username
	login host hostname code label item word term title type role group email mail phone city country address url uri ip port
	val content contents data text description comment status state date time number count amount price quantity token password`)

// looksLikeHeader says whether a row may be a header: by its words, or because it is
// another kind of text than all that follow.
func looksLikeHeader(row []cell, others [][]cell) bool {
	others = slices.DeleteFunc(slices.Clone(others), func(r []cell) bool { return isEmpty(r) || len(r) < 2 })
	isWord := func(c cell) bool { return slices.Contains(titles, strings.ToLower(strings.TrimSpace(c.text))) }
	if isWord(row[0]) && isWord(row[1]) {
		return true
	}
	if filled(row) == 1 && len(others) > 0 && all(others, func(r []cell) bool { return filled(r) > 1 }) {
		return true // a title, perhaps
	}
	if len(others) < 2 {
		return false
	}
	for _, mark := range []string{"0123456789", "/", ".", ":", "-", "_", "@"} {
		if !strings.ContainsAny(row[0].text, mark) && all(others, func(r []cell) bool { return strings.ContainsAny(r[0].text, mark) }) {
			return true
		}
	}
	return !number.MatchString(row[1].text) && all(others, func(r []cell) bool { return number.MatchString(r[1].text) })
}

// number is a number or a date.
var number = regexp.MustCompile(`^ *[-+]?[0-9][-0-9.,:/ ]*$`)

func all(rows [][]cell, is func([]cell) bool) bool {
	return !slices.ContainsFunc(rows, func(r []cell) bool { return !is(r) })
}

// read passes the keys of all rows on.
func (t *table) read(in *input, n *notes, item func(Item, int) error) error {
	rows := cellInput{in, t.separator}
	for i := 0; ; i++ {
		row, line, err := rows.row()
		if err != nil || row == nil {
			return err
		}
		if i < t.first || isEmpty(row) {
			continue
		}
		found, err := t.item(row, n)
		if err != nil {
			return refusef(line, "%v", err)
		}
		if err := item(found, line); err != nil {
			return err
		}
	}
}

func (t *table) item(row []cell, n *notes) (item Item, err error) {
	if filled(row) > t.width {
		return item, fmt.Errorf("there are more cells than columns: put a value that has %s in quotes", separatorWords[t.separator])
	}
	if len(row) <= max(t.key, t.value) {
		return item, fmt.Errorf("missing value: the row has too few cells")
	}
	if t.header && t.repeats(row) {
		return item, fmt.Errorf("repeated header: if these are concatenated files, import them one by one")
	}
	for i, c := range row {
		if i != t.key && i != t.value && i != t.encoding && filled(row[i:i+1]) > 0 {
			if name := strings.TrimSpace(t.names[i].text); name == "" {
				return item, fmt.Errorf("%s is in an unnamed column", shortened(c.text))
			}
			n.add("left out the column " + shortened(t.names[i].text))
		}
	}
	key, err := t.text(row[t.key])
	if err != nil {
		return item, err
	}
	value, err := t.text(row[t.value])
	if err != nil {
		return item, err
	}
	if strings.HasPrefix(key, "\ufeff") && !row[t.key].quoted {
		return item, fmt.Errorf("unexpected byte-order mark: if these are concatenated files, import them one by one")
	}
	encoding := ""
	if t.encoding >= 0 && t.encoding < len(row) {
		encoding = strings.TrimSpace(row[t.encoding].text)
	}
	return decoded(key, value, encoding)
}

// text is what a cell holds. Spaces that are not in quotes may belong to it or not.
func (t *table) text(c cell) (string, error) {
	switch trimmed := strings.Trim(c.text, " \t"); {
	case c.quoted || !c.padded || t.trim == no:
		return c.text, nil
	case t.trim == yes || trimmed == "":
		return trimmed, nil
	default:
		name := cmp.Or(map[byte]string{'\t': "tsv"}[t.separator], "csv")
		return "", fmt.Errorf("the spaces around %s may or may not be part of it: use -format %s:trim or %s:keep-spaces, or put it in quotes", shortened(trimmed), name, name)
	}
}

// repeats says whether a row is the header again. One whose cells are in quotes may be
// meant, if the header's are not.
func (t *table) repeats(row []cell) bool {
	return slices.Equal(row, t.names)
}

// A cell is one field of a table.
type cell struct {
	text   string
	quoted bool
	padded bool // there are spaces around it, which are in text unless it is quoted
}

// cellInput splits text into rows. encoding/csv takes the CR out of quoted line ends,
// which are part of a value, and does not tell what was quoted.
type cellInput struct {
	*input
	separator byte
}

// row reads a row, and tells the line in which it begins. At the end there is none. With
// an error come the cells before it.
func (in cellInput) row() (cells []cell, line int, err error) {
	line = in.lines.now()
	if end, err := in.ended(); end || err != nil {
		return nil, 0, err
	}
	size := 0
	for {
		c, last, err := in.cell(line)
		if err != nil {
			return cells, line, err
		}
		cells = append(cells, c)
		if size += len(c.text) + 1; size > maxItem {
			return nil, 0, refusef(line, "the row is larger than any cluster can store")
		}
		if last != in.separator {
			return cells, line, in.endLine(last)
		}
	}
}

// cell reads a cell, and returns the byte that ended it, 0 at the end of the text.
func (in cellInput) cell(row int) (c cell, last byte, err error) {
	var text strings.Builder
	for {
		b, ok, err := in.next()
		if err != nil {
			return c, 0, err
		}
		if !ok {
			b = '\n'
		}
		switch {
		case b == in.separator || b == '\n' || b == '\r':
			if !c.quoted {
				c.text = text.String()
				c.padded = strings.Trim(c.text, " \t") != c.text
			}
			return c, b, nil
		case c.quoted && (b == ' ' || b == '\t'):
			c.padded = true
		case c.quoted:
			return c, 0, refusef(in.lines.now(), "unexpected text after a closing quote: inside quotes, write a quote twice")
		case b == '"' && strings.Trim(text.String(), " \t") == "":
			c.quoted = true
			if c.text, err = in.quotedText(row); err != nil {
				return c, 0, err
			}
		default:
			if text.WriteByte(b); text.Len() > maxItem {
				return c, 0, refusef(row, "the row is larger than any cluster can store")
			}
		}
	}
}

// quotedText reads up to the closing quote.
func (in cellInput) quotedText(row int) (string, error) {
	var text strings.Builder
	begun := in.lines.now()
	for {
		b, ok, err := in.next()
		switch {
		case err != nil:
			return "", err
		case !ok:
			return "", refusef(begun, "unterminated quote")
		case text.Len() > maxItem:
			return "", refusef(row, "the row is larger than any cluster can store")
		case b != '"':
			text.WriteByte(b)
			continue
		}
		if b, err = in.peek(); err != nil || b != '"' {
			return text.String(), err
		}
		text.WriteByte(b)
		if _, _, err := in.next(); err != nil {
			return "", err
		}
	}
}

// decoded undoes the encoding that a row or one of keyval's lines tells.
func decoded(key, value, encoding string) (Item, error) {
	switch encoding {
	case "":
		return Item{Key: key, Value: []byte(value)}, nil
	case api.Base64:
		k, err := base64.StdEncoding.Strict().DecodeString(key)
		if err != nil {
			return Item{}, fmt.Errorf("%s is not valid base64", shortened(key))
		}
		v, err := base64.StdEncoding.Strict().DecodeString(value)
		if err != nil {
			return Item{}, fmt.Errorf("%s is not valid base64", shortened(value))
		}
		return Item{Key: string(k), Value: v}, nil
	}
	return Item{}, fmt.Errorf("unknown encoding %s: use %q, or none for text", shortened(encoding), api.Base64)
}

// tableWriter writes CSV or TSV with the columns key, value and encoding.
type tableWriter struct {
	to        io.Writer
	separator string
	begun     bool
}

func (w *tableWriter) Write(kv api.KeyValue) error {
	if err := w.header(); err != nil {
		return err
	}
	key, value, encoding := kv.Key, string(kv.Value), ""
	if !plain(key) || !plain(value) {
		encoding = api.Base64
		key, value = base64.StdEncoding.EncodeToString([]byte(key)), base64.StdEncoding.EncodeToString([]byte(value))
	}
	_, err := io.WriteString(w.to, w.cell(key)+w.separator+w.cell(value)+w.separator+encoding+"\n")
	return err
}

func (w *tableWriter) header() error {
	if w.begun {
		return nil
	}
	w.begun = true
	_, err := io.WriteString(w.to, "key"+w.separator+"value"+w.separator+"encoding\n")
	return err
}

func (w *tableWriter) Close() error { return w.header() }

// plain says whether every program that reads a table gives text back as it is.
func plain(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool {
		return r == '\ufeff' || r == '\r' || unicode.IsControl(r) && r != '\n' && r != '\t'
	})
}

// cell is text in quotes, if a reader could take it for something else.
func (w *tableWriter) cell(text string) string {
	if text != "" && !strings.ContainsAny(text, "\"\n\t,;#") && strings.TrimSpace(text) == text && text != "key" && text != "value" {
		return text
	}
	return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
}
