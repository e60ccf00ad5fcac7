package cmdline

import (
	"slices"
	"testing"
)

func TestHelpOnTerminal(t *testing.T) {
	const wide = "a paragraph that goes on for so long that it has to be on two lines of a usual terminal"
	for _, tt := range []struct {
		name string
		help Help
		want string
	}{
		{"what fits", slices.Concat(Prose("one\ntwo\n"), List(11, Item{Tag: "-x", Text: "three\nfour"})), "one\ntwo\n  -x       three\n           four\n"},
		{"paragraphs", Prose(wide + "\nand more\n\nnext\n"), "a paragraph that goes on for so long that it has to be on two lines of a usual\nterminal and more\n\nnext\n"},
		{
			"items", Section("Flags", FlagList(11, Item{Tag: "-x FILE", Text: wide, Default: "a", Env: "X"}, Item{Tag: "-too-wide", Text: "other"})),
			"Flags:\n  -x FILE  a paragraph that goes on for so long that it has to be on two lines\n           of a usual terminal (default: a) [X]\n  -too-wide\n           other\n",
		},
		{"examples", Section("Examples", Example("\n  keyval "+wide+"\n    more\n\n  next\n")), "Examples:\n  keyval " + wide + "\n    more\n\n  next\n"},
		{"an empty section", Section("Examples", Example("")), ""},
	} {
		if got := tt.help.String(); got != tt.want {
			t.Errorf("%s: got\n%s\nwant\n%s", tt.name, got, tt.want)
		}
	}
}
