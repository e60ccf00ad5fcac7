package cmdline

import (
	"bytes"
	"strings"
	"testing"
)

// Without a terminal, each prompt reads one line.
func TestQuestionsWithoutTerminal(t *testing.T) {
	var said bytes.Buffer
	p := Process{Stderr: &said}
	q := p.Ask(strings.NewReader("\ufeffann\r\nПароль 1\n\nx\xff\nlast"))
	for _, want := range []string{"ann", "Пароль 1", "no line", "not valid UTF-8", "last", "no line"} {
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
