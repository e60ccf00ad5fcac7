package helptext

import (
	"reflect"
	"testing"
)

func TestIndentedBlocks(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		want Block
	}{
		"a continued command is an example": {
			"  keyval -id node1 \\\n    -join :11000 ~/node1",
			Block{Kind: Example, Lines: []string{`keyval -id node1 \`, "  -join :11000 ~/node1"}},
		},
		"a comment is not a column": {
			"  keyval get motd   # prints it",
			Block{Kind: Example, Lines: []string{"keyval get motd   # prints it"}},
		},
		"a tag fills its column": {
			"  -p         show a diff\n  -file FILE read the\n             value",
			Block{Kind: Items, Items: []Item{{"-p", "show a diff"}, {"-file FILE", "read the value"}}},
		},
		"a tag has its own line": {
			"  keyval set KEY [VALUE]\n             store a value",
			Block{Kind: Items, Items: []Item{{"keyval set KEY [VALUE]", "store a value"}}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got, want := Parse("Usage:\n"+c.text), []Block{{Kind: Heading, Text: "Usage:"}, c.want}; !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
}
