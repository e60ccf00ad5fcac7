package interchange

import (
	"bytes"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/forkbikash/keyval/client/api"
)

// A Writer writes keys to a file. Close finishes the output but does not close the underlying
// writer.
type Writer interface {
	Write(kv api.KeyValue) error
	Close() error
}

// NewWriter returns a Writer for f, which must be one of [Writable]. Writing a key that the format
// cannot represent returns an [Error].
func NewWriter(to io.Writer, f Format) (Writer, error) {
	switch f {
	case FormatKeyval:
		return lineWriter{to}, nil
	case FormatJSON:
		return &objectWriter{jsonWriter{to: to, brackets: "{}"}}, nil
	case FormatCSV:
		return &tableWriter{to: to, separator: ","}, nil
	case FormatTSV:
		return &tableWriter{to: to, separator: "\t"}, nil
	case FormatEnv:
		return &envWriter{to: to}, nil
	case formatUnquoted:
		return unquotedWriter{to}, nil
	case FormatConsul:
		return &consulWriter{jsonWriter{to: to, brackets: "[]"}}, nil
	}
	return nil, fmt.Errorf("must be one of %s", joined(Writable(), ", "))
}

// notText returns the error for a key or value that a format cannot represent.
func notText(key, part, format string) error {
	return refusef(0, "%s %s is not text, which %s requires: use -format keyval or csv", part, shortened(key), format)
}

// jsonWriter writes an array or an object with one element per line.
type jsonWriter struct {
	to       io.Writer
	brackets string // opening and closing
	begun    bool
}

func (w *jsonWriter) add(element []byte) error {
	before := ",\n"
	if !w.begun {
		before = w.brackets[:1] + "\n"
	}
	w.begun = true
	if _, err := io.WriteString(w.to, before); err != nil {
		return err
	}
	_, err := w.to.Write(element)
	return err
}

func (w *jsonWriter) Close() error {
	text := "\n" + w.brackets[1:] + "\n"
	if !w.begun {
		text = w.brackets + "\n"
	}
	_, err := io.WriteString(w.to, text)
	return err
}

// objectWriter writes a JSON object of keys and values.
type objectWriter struct{ jsonWriter }

func (w *objectWriter) Write(kv api.KeyValue) error {
	if !utf8.ValidString(kv.Key) {
		return notText(kv.Key, "the key", "a JSON object")
	}
	if !utf8.Valid(kv.Value) {
		return notText(kv.Key, "the value of", "a JSON object")
	}
	b := bytes.NewBufferString("  ")
	if err := writeString(b, kv.Key); err != nil {
		return err
	}
	b.WriteString(": ")
	if err := writeString(b, string(kv.Value)); err != nil {
		return err
	}
	return w.add(b.Bytes())
}

// writeString writes text as a JSON string.
func writeString(b *bytes.Buffer, text string) error {
	if err := encodeJSON(b, text); err != nil {
		return err
	}
	b.Truncate(b.Len() - 1) // the line end
	return nil
}
