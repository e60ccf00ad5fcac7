package certs

import (
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// The way a CA bundle was saved must not cause any certificate to be skipped.
func TestBundlesAreReadWhole(t *testing.T) {
	var certs []string
	for range 3 {
		certs = append(certs, readText(t, filepath.Join(newAuthority(t), caCert)))
	}
	whole := strings.Join(certs, "")
	const mark = "\ufeff"
	damaged := certs[0] + certs[1][:100] + "*" + certs[1][101:] + certs[2]
	second := fmt.Sprintf("line %d is damaged", 1+strings.Count(certs[0], "\n"))
	for name, tt := range map[string]struct{ bundle, want string }{
		"as it is":                   {whole, ""},
		"with a byte-order mark":     {mark + whole, ""},
		"each with a mark":           {mark + strings.Join(certs, mark), ""},
		"without line breaks":        {strings.TrimSpace(certs[0]) + strings.TrimSpace(certs[1]) + strings.TrimSpace(certs[2]), ""},
		"with Windows' line ends":    {strings.ReplaceAll(whole, "\n", "\r\n"), ""},
		"with line ends of old Macs": {strings.ReplaceAll(whole, "\n", "\r"), ""},
		"with comments":              {"# ours\n" + strings.Join(certs, "# theirs\n"), ""},
		"damaged in the middle":      {damaged, second},
		"cut short":                  {whole[:len(whole)-40], "damaged or truncated"},
		"in UTF-16":                  {inUTF16(whole), ""},
		"in DER":                     {"\x30\x82\x01", "DER"},
		"empty":                      {"", "no PEM data"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := authorities(tt.bundle)
			if tt.want != "" {
				if err == nil || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("got %v, want an error with %q", err, tt.want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			want, err := authorities(whole)
			if err != nil || !poolOf(got...).Equal(poolOf(want...)) {
				t.Errorf("it has other authorities than the bundle as it was: %v", err)
			}
		})
	}
}

func TestKeyPairFileFormats(t *testing.T) {
	f := issue(t, newAuthority(t), "node", day, "localhost")
	cert, key := readText(t, f.Cert), readText(t, f.Key)
	block, _ := pem.Decode([]byte(key))
	encrypted := string(pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: block.Bytes}))
	older := string(pem.EncodeToMemory(&pem.Block{
		Type: "EC PRIVATE KEY", Bytes: make([]byte, 16),
		Headers: map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-256-CBC,00"},
	}))
	for name, tt := range map[string]struct{ cert, key, want string }{
		"with byte-order marks": {"\ufeff" + cert, "\ufeff" + key, ""},
		"a chain without a line break": {
			strings.TrimSpace(cert) + readText(t, f.CA), key, "",
		},
		"an encrypted key":             {cert, encrypted, f.Key + ": the key is encrypted"},
		"an encrypted key of old":      {cert, older, f.Key + ": the key is encrypted"},
		"a key that was cut short":     {cert, key[:len(key)-20], f.Key + ": the block at line 1 is damaged"},
		"a certificate that is no PEM": {"hello", key, f.Cert + ": it holds no PEM data"},
	} {
		t.Run(name, func(t *testing.T) {
			pair, err := contents{cert: tt.cert, key: tt.key}.keyPair(f)
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
			if want := strings.Count(tt.cert, pemBegin); err == nil && len(pair.Certificate) != want {
				t.Errorf("got %d certificates, want %d", len(pair.Certificate), want)
			}
		})
	}
}

func readText(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func inUTF16(text string) string {
	b := []byte("\xff\xfe")
	for _, unit := range utf16.Encode([]rune(text)) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}
