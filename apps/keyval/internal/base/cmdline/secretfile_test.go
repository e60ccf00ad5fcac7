package cmdline

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSecretFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	for _, tt := range []struct{ text, want, refused string }{
		{text: "correct horse", want: "correct horse"},
		{text: "Пароль 1\n", want: "Пароль 1"},
		{text: "\ufeff密码\r\n", want: "密码"},
		{text: " spaces are typed \n", want: " spaces are typed "},
		{text: "\xff\xfep\x00w\x00\r\x00\n\x00", want: "pw"}, // as PowerShell writes it
		{text: "blank lines \r\n\r\n \n", want: "blank lines "},
		{text: "", refused: "is empty"},
		{text: "\n", refused: "is empty"},
		{text: "geheim\ngeheim\n", refused: "several lines"},
		{text: "geheim\xe9", refused: "line 1"},
		{text: strings.Repeat("geheim", 20_000), refused: "larger than 64KiB"},
	} {
		if err := os.WriteFile(file, []byte(tt.text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := SecretFile(file, "password")
		switch {
		case tt.refused == "" && (err != nil || got != tt.want):
			t.Errorf("%q: got %q, %v, want %q", tt.text, got, err, tt.want)
		case tt.refused != "" && (err == nil || !strings.Contains(err.Error(), tt.refused) || strings.Contains(err.Error(), "geheim")):
			t.Errorf("%q: got %v, want %q and nothing secret", tt.text, err, tt.refused)
		}
	}
	if _, err := SecretFile(file+"s", "password"); err == nil {
		t.Error("a file that is not there was read")
	}
}
