package clientcmd

import (
	"bufio"
	"errors"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestJSONEscapesControlCharacters(t *testing.T) {
	var out strings.Builder
	s := &session{stdout: bufio.NewWriter(&out)}
	err := errors.Join(s.json(api.KeyValue{Key: "<ü>", Value: []byte("\x1b\x7f\u009b2J\u202e")}), s.stdout.Flush())
	if want := `{"key":"<ü>","value":"\u001b\u007f\u009b2J\u202e",`; err != nil || !strings.HasPrefix(out.String(), want) {
		t.Errorf("got %q, %v, want it to begin with %q", out.String(), err, want)
	}
}
