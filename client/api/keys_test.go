package api

import (
	"testing"
)

func TestParseETag(t *testing.T) {
	for tag, want := range map[string]uint64{
		`"12"`: 12, `"012"`: 12, `W/"12"`: 12, `W/"012"`: 12,
		`"12-gzip"`: 12, `"12--gzip"`: 12, `W/"12-br"`: 12, `"012-zstd"`: 12, `"12-deflate"`: 12,
	} {
		if got, ok := ParseETag(tag); got != want || !ok {
			t.Errorf("%s: got %d, %v, want %d", tag, got, ok, want)
		}
	}
	for _, tag := range []string{
		``, `12`, `"12`, `12"`, `""`, `"0"`, `"x"`, `"-1"`, `"+1"`, `"1", "2"`, `w/"12"`, `W/12`, `"12-"`, `"12-x"`, `"12-gzip-br"`, `"gzip"`,
		`"99999999999999999999"`,
	} {
		if got, ok := ParseETag(tag); ok {
			t.Errorf("%s was taken for %d", tag, got)
		}
	}
}

func TestParseSession(t *testing.T) {
	if session, request, acknowledged, ok := ParseSession("7/12/10"); session != 7 || request != 12 || acknowledged != 10 || !ok {
		t.Errorf("got %d/%d/%d, %t", session, request, acknowledged, ok)
	}
	for _, text := range []string{"", "7", "7/12", "7/12/", "0/12/10", "7/12/12", "7/0/0", "7/12/10/1", "7/12/10,7/13/10", "-7/12/10"} {
		if _, _, _, ok := ParseSession(text); ok {
			t.Errorf("%q was taken", text)
		}
	}
}
