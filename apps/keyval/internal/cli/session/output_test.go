package session

import (
	"bufio"
	"errors"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestJSONEscapesControlCharacters(t *testing.T) {
	var out strings.Builder
	s := &Session{Stdout: bufio.NewWriter(&out)}
	err := errors.Join(s.JSON(api.KeyValue{Key: "<ü>", Value: []byte("\x1b\x7f\u009b2J\u202e")}), s.Stdout.Flush())
	if want := `{"key":"<ü>","value":"\u001b\u007f\u009b2J\u202e",`; err != nil || !strings.HasPrefix(out.String(), want) {
		t.Errorf("got %q, %v, want it to begin with %q", out.String(), err, want)
	}
}

func TestLongCellWidensOnlyItsRow(t *testing.T) {
	var out strings.Builder
	s := &Session{Stdout: bufio.NewWriter(&out)}
	long := strings.Repeat("k", 3000)
	err := errors.Join(s.Table([]string{"KEY", "REVISION", "VALUE"}, []string{long, "1", "a"}, []string{"über", "2", "b"}), s.Stdout.Flush())
	if want := "KEY   REVISION  VALUE\n" + long + "  1         a\nüber  2         b\n"; err != nil || out.String() != want {
		t.Errorf("got %q, %v, want %q", out.String(), err, want)
	}
}
