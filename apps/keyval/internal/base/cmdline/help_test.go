package cmdline

import (
	"testing"
)

func TestWrap(t *testing.T) {
	const wide = "a paragraph that goes on for so long that it has to be on two lines of a usual terminal"
	for _, tt := range []struct{ name, text, want string }{
		{"what fits", "one\ntwo\n\n  -x       three\n", "one\ntwo\n\n  -x       three\n"},
		{"a paragraph", wide + "\nand more\n\nnext\n", "a paragraph that goes on for so long that it has to be on two lines of a usual\nterminal and more\n\nnext\n"},
		{"a heading", "Flags:\n" + wide + "\n", "Flags:\na paragraph that goes on for so long that it has to be on two lines of a usual\nterminal\n"},
		{
			"an item", "  -x FILE  " + wide + "\n           and more\n  -y       other\n",
			"  -x FILE  a paragraph that goes on for so long that it has to be on two lines\n           of a usual terminal and more\n  -y       other\n",
		},
		{"an example", "  keyval " + wide + "\n", "  keyval " + wide + "\n"},
		{"no line end", "one", "one"},
	} {
		if got := Wrap(tt.text); got != tt.want {
			t.Errorf("%s: got\n%s\nwant\n%s", tt.name, got, tt.want)
		}
	}
}
