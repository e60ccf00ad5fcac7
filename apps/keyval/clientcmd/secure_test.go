package clientcmd

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestSecureWarnsOnlyOfChanges(t *testing.T) {
	for _, tt := range []struct {
		step         string
		off, prepare bool
		want         string
	}{
		{api.EncryptionOff, false, false, "requires TLS and a login"},
		{api.EncryptionSend, false, false, "requires TLS and a login"},
		{api.EncryptionRequire, false, false, ""},
		{api.EncryptionOff, false, true, ""},
		{api.EncryptionRequire, false, true, "turns off authentication"},
		{api.EncryptionRequire, true, true, "turns off authentication"},
		{api.EncryptionSend, true, true, ""},
		{api.EncryptionRequire, true, false, "turns off TLS"},
		{api.EncryptionAccept, true, false, "turns off TLS"},
		{api.EncryptionOff, true, false, ""},
	} {
		if got := secureWarning(tt.step, tt.off, tt.prepare); !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
