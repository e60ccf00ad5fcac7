package fsm

import (
	"encoding/json"
	"math"
	"os"
	"testing"
)

// The reference takes the range of each setting from openapi.json.
func TestOpenAPIHasTheRangesOfSettings(t *testing.T) {
	text, err := os.ReadFile("../httpapi/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	var spec struct {
		Components struct {
			Schemas struct {
				Settings struct {
					Properties map[string]struct{ Minimum, Maximum uint64 }
				}
			}
		}
	}
	if err := json.Unmarshal(text, &spec); err != nil {
		t.Fatal(err)
	}
	for name, want := range settings {
		got, ok := spec.Components.Schemas.Settings.Properties[string(name)]
		if got.Maximum == 0 {
			got.Maximum = math.MaxUint64
		}
		if !ok || got.Minimum != want.least || got.Maximum != want.most {
			t.Errorf("%s: openapi.json has %d to %d, want %d to %d", name, got.Minimum, got.Maximum, want.least, want.most)
		}
	}
}
