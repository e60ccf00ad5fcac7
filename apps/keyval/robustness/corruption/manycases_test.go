//go:build long

package corruption

import "testing"

// TestManyDamages damages locations spread over all files. The quick test damages one per file.
func TestManyDamages(t *testing.T) {
	of, err := openTable("")
	if err != nil {
		t.Fatal(err)
	}
	damageNodes(t, 150, of)
}
