package httpapi

import (
	"encoding/json"
	"fmt"
	"testing"
)

// Generated clients take any value for an enum without a type, and many hold an integer without a format
// in 32 bits.
func TestOpenAPIHasTypesAndFormats(t *testing.T) {
	var document any
	if err := json.Unmarshal(openAPI, &document); err != nil {
		t.Fatal(err)
	}
	var visit func(path string, v any)
	visit = func(path string, v any) {
		switch v := v.(type) {
		case []any:
			for i, one := range v {
				visit(fmt.Sprint(path, "/", i), one)
			}
		case map[string]any:
			if (v["enum"] != nil || v["const"] != nil) && v["type"] == nil {
				t.Errorf("%s has no type", path)
			}
			if v["type"] == "integer" && v["format"] != "int64" {
				t.Errorf("%s has the format %v, want int64", path, v["format"])
			}
			for name, one := range v {
				visit(path+"/"+name, one)
			}
		}
	}
	visit("#", document)
}
