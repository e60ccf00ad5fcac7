package charset

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestReader(t *testing.T) {
	long := strings.Repeat("ü\n", 5000)
	for name, tt := range map[string]struct {
		file     string
		encoding Encoding
		want     string // the text before any error
		line     int    // of the error
	}{
		"empty":                    {"", Auto, "", 0},
		"UTF-8":                    {"ü\ufeff\ufffd", Auto, "ü\ufeff\ufffd", 0},
		"UTF-8 with a mark":        {"\ufeffü\ufffd", UTF8, "ü\ufffd", 0},
		"a mark wins":              {"\ufeffü", CP1252, "ü", 0},
		"little endian mark":       {"\xff\xfe\xfc\x00\x3d\xd8\x00\xde", Auto, "ü😀", 0},
		"big endian mark":          {"\xfe\xff\x00\xfc", Auto, "ü", 0},
		"little endian":            {"\xfc\x00", UTF16LE, "ü", 0},
		"big endian":               {"\x00\xfc", UTF16BE, "ü", 0},
		"Windows":                  {"\xfc\x80", CP1252, "ü€", 0},
		"Windows as Latin-1":       {"\xfc\x80", Latin1, "ü€", 0},
		"invalid UTF-8":            {long + "a\xfcb", Auto, long + "a", 5001},
		"invalid after a mark":     {"\ufeffa\xfcb", Auto, "a", 1},
		"truncated UTF-8":          {"a\xc3", Auto, "a", 1},
		"UTF-16 without a mark":    {"a\x00b\x00", Auto, "a", 1},
		"a later NUL":              {"a\nb\x00", Auto, "a\nb", 2},
		"UTF-32":                   {"\xff\xfe\x00\x00a\x00\x00\x00", Auto, "", 1},
		"half a surrogate pair":    {"\xfe\xff\x00\n\xd8\x3d\x00a", Auto, "\n", 2},
		"U+FFFD in UTF-16":         {"\xff\xfea\x00\xfd\xff", Auto, "a\ufffd", 0},
		"U+FFFD, big endian":       {"\xff\xfd\xff\xfd", UTF16BE, "\ufffd\ufffd", 0},
		"U+FFFD, then half a pair": {"\xff\xfe\xfd\xff\x3d\xd8a\x00", Auto, "\ufffd", 1},
		"truncated UTF-16":         {"\xff\xfea\x00b", Auto, "a", 1},
		"an unassigned byte":       {"a\x81", CP1252, "a", 1},
	} {
		for _, r := range []io.Reader{strings.NewReader(tt.file), iotest.OneByteReader(strings.NewReader(tt.file))} {
			got, err := io.ReadAll(NewReader(r, tt.encoding))
			wrong, _ := errors.AsType[*Error](err)
			if string(got) != tt.want || (err != nil) != (tt.line > 0) || err != nil && (wrong == nil || wrong.Line != tt.line) {
				t.Errorf("%s: got %.40q, %v, want %.40q and an error in line %d", name, got, err, tt.want, tt.line)
			}
		}
	}
}
