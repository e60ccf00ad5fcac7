package shellword

import "testing"

func TestQuote(t *testing.T) {
	for text, want := range map[string]string{
		"config/db": "config/db", "": "''", "it's $HOME": `'it'\''s $HOME'`, "~": "'~'", "a\n\x1b\xff'": `$'a\012\033\377\047'`,
	} {
		if got := Quote(text); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
