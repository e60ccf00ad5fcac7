package setting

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
	for _, want := range All() {
		got, ok := spec.Components.Schemas.Settings.Properties[want.Name]
		if got.Maximum == 0 {
			got.Maximum = math.MaxUint64
		}
		if !ok || got.Minimum != want.Min || got.Maximum != want.Max {
			t.Errorf("%s: openapi.json has %d to %d, want %d to %d", want.Name, got.Minimum, got.Maximum, want.Min, want.Max)
		}
	}
}

func TestSettingsAreComplete(t *testing.T) {
	for _, s := range All() {
		if s.Version == 0 || s.Usage == "" || s.Default < s.Min || s.Default > s.Max || Named(s.Name) != s {
			t.Errorf("got %+v, want a unique name, a version, a usage and a default in its range", s)
		}
	}
}
