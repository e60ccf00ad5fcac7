package cmdline

import (
	"bytes"
	"strings"
	"testing"
)

// Without a terminal, each prompt reads one line.
func TestQuestionsWithoutTerminal(t *testing.T) {
	for input, answers := range map[string][]string{
		"\ufeffann\r\nПароль 1\n\nlast":        {"ann", "Пароль 1", "no line", "last", "no line"},
		"\xff\xfea\x00\r\x00\n\x00b\x00\n\x00": {"a", "b"},
		"ann\nx\xff\n":                         {"ann", "not valid UTF-8"},
	} {
		var said bytes.Buffer
		q := Process{Stderr: &said}.Ask(strings.NewReader(input))
		for _, want := range answers {
			got, err := q.Secret(t.Context(), "password")
			if err != nil {
				got = err.Error()
			}
			if got != want && (err == nil || !strings.Contains(got, want)) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		if said.Len() > 0 || q.OnTerminal() {
			t.Errorf("it printed a prompt without a terminal: %s", said.String())
		}
	}
}
