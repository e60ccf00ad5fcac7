package session

import (
	"encoding/json"
	"reflect"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/storage/bytesize"
)

// SettingValues returns the settings keyed by their names in the HTTP API.
func SettingValues(s api.Settings) map[string]uint64 {
	text, _ := json.Marshal(s) // numbers always marshal
	values := map[string]uint64{}
	_ = json.Unmarshal(text, &values)
	return values
}

// SettingNames returns the names of the settings that this release knows, in order.
func SettingNames() (names []string) {
	for f := range reflect.TypeFor[api.Settings]().Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		names = append(names, name)
	}
	return names
}

// ShownSetting formats a setting's value, with its unit if that helps.
func ShownSetting(name string, value uint64) string {
	text := strconv.FormatUint(value, 10)
	switch {
	case strings.HasSuffix(name, "_bytes") && value >= 1<<10 && value < 1<<63:
		text += " (" + bytesize.Format(int64(value)) + ")"
	case strings.HasSuffix(name, "_seconds") && value >= 60:
		text += " (" + Seconds(value) + ")"
	}
	return text
}
