package interchange

import (
	"encoding/base64"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
	"github.com/forkbikash/keyval/client/api"
)

// table is the layout of a CSV or TSV file.
type table struct {
	separator byte
	trim      hint // strip spaces around cells
	header    bool
	first     int    // rows before the first key: titles and the header
	names     []cell // the header
	width     int    // maximum number of cells in a row

	key, value, encoding int // the columns; encoding is -1 if there is none
}

var separatorWords = map[byte]string{',': "commas", ';': "semicolons", '\t': "tabs"}

func (t *table) String() string {
	header := "without a header"
	if t.header {
		header = "with a header"
	}
	return t.kind() + ", " + header
}

// kind describes the format and the separator.
func (t *table) kind() string {
	return strings.ToUpper(string(t.format())) + " with " + separatorWords[t.separator]
}

func (t *table) format() Format {
	if t.separator == '\t' {
		return FormatTSV
	}
	return FormatCSV
}

// read calls item for each data row.
func (t *table) read(in *input, n *notes, item func(Item, int) error) error {
	rows := cellInput{in, t.separator}
	for i := 0; ; i++ {
		row, line, err := rows.row()
		if err != nil || row == nil {
			return err
		}
		if i < t.first && !t.header && isComment(row) {
			n.add("skipped the comment " + shortened(row[0].text))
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
			n.add("skipped the column " + shortened(t.names[i].text))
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

// text returns a cell's contents. Unquoted surrounding spaces are ambiguous unless trim says what
// to do.
func (t *table) text(c cell) (string, error) {
	switch trimmed := strings.Trim(c.text, " \t"); {
	case c.quoted || !c.padded || t.trim == no:
		return c.text, nil
	case t.trim == yes || trimmed == "":
		return trimmed, nil
	default:
		return "", fmt.Errorf("the spaces around %s may or may not be part of it: use -format %s:trim or %[2]s:keep-spaces, or put it in quotes", shortened(trimmed), t.format())
	}
}

// repeats reports whether a row repeats the header. A quoted row under an unquoted header counts as
// data.
func (t *table) repeats(row []cell) bool {
	return slices.Equal(row, t.names)
}

// A cell is one field of a table.
type cell struct {
	text   string
	quoted bool
	padded bool // it has surrounding spaces, which text includes unless it is quoted
}

// cellInput splits text into rows. It replaces encoding/csv, which drops the CR from line ends
// inside quoted values and does not report which fields were quoted.
type cellInput struct {
	*input
	separator byte
}

// row reads a row and returns the line on which it starts. It returns no cells at the end of the
// input. On error, it returns the cells read so far.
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

// decoded decodes a key and value in the encoding that their row or JSON line declares.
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
		key, value, encoding = base64Cell(key), base64Cell(value), api.Base64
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

// plain reports whether text survives unchanged in every program that reads tables.
func plain(text string) bool { return printable(text) && !isFormula(text) }

// printable reports whether text is UTF-8 without control characters, other than newlines and tabs.
func printable(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool {
		return r == '\ufeff' || r == '\r' || unicode.IsControl(r) && r != '\n' && r != '\t'
	})
}

var (
	signedNumber = lazyregexp.New(`^[-+][0-9]*[.,]?[0-9]+([eE][-+]?[0-9]+)?$`)
	// innerFormula matches a formula that a spreadsheet finds if it expects another separator.
	innerFormula = lazyregexp.New(`[,;\t\n][ "]*=|[,;\t][ "]*[-+@]\w*[(|]`)
)

// isFormula reports whether a spreadsheet may execute text (CSV injection). Quotes do not prevent that.
func isFormula(text string) bool {
	first, _ := utf8.DecodeRuneInString(strings.TrimLeftFunc(text, unicode.IsSpace))
	return strings.ContainsRune("=+-@＝＋－＠", first) && !signedNumber().MatchString(text) ||
		strings.ContainsAny(text, "=(|") && innerFormula().MatchString(text)
}

// base64Cell encodes text. Base64 can begin with a plus sign, so it then gets a line break before it,
// which decoders skip and which keeps a spreadsheet from seeing a formula.
func base64Cell(text string) string {
	encoded := base64.StdEncoding.EncodeToString([]byte(text))
	if strings.HasPrefix(encoded, "+") {
		return "\n" + encoded
	}
	return encoded
}

// cell quotes text if a reader could misinterpret it.
func (w *tableWriter) cell(text string) string {
	if text != "" && !strings.ContainsAny(text, "\"\n\t,;#") && strings.TrimSpace(text) == text && text != "key" && text != "value" {
		return text
	}
	return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
}
