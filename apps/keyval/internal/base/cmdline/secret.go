package cmdline

import (
	"errors"
	"io/fs"
	"os"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

var (
	// credential matches one of keyval's tokens, a private key of age, and one in PEM, also after base64.
	credential = lazyregexp.New(`kv_[a-z0-9]+_[a-z2-7]{26}|AGE-SECRET-KEY-|PRIVATE KEY-----|^LS0tLS1CRUdJTi`)
	// userinfo matches the user:password@ of an address in a list.
	userinfo = lazyregexp.New(`(^|,|://)[^/:,]*:([^/].*)?@|://[^/:,]*:.*@`)
	// addresses matches the placeholders of settings that never have one. A single URL has its own advice.
	addresses = lazyregexp.New(`ADDR|HOST|URL,`)
)

// CheckNoSecret refuses a secret that was given in the wrong place, before any message can quote it. label
// names a flag, a variable or an argument, and placeholder is its word in the help.
func CheckNoSecret(label, placeholder, text string) error {
	switch placeholder {
	case "KEY", "PREFIX", "END", "VALUE", "TEXT": // these hold the user's own data
		return nil
	}
	if credential().MatchString(text) {
		return Usagef("%s is a token or a private key, which is not shown: keyval reads those only from files, and tokens also from %s", label, TokenVariable)
	}
	if addresses().MatchString(placeholder) && userinfo().MatchString(text) {
		return Usagef("%s contains a password, which is not shown: give only the address", label)
	}
	return nil
}

// HideName returns the error of reading a file with a secret, without the name if there is no such file. Users
// pass the secret in place of the name, and any text can be a password. what describes the file.
func HideName(what string, err error) error {
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok {
		return err
	}
	if _, missing := os.Lstat(failed.Path); missing == nil {
		return err
	}
	return Usagef("%s: %w; give the name of the file, not its contents", what, failed.Err)
}

// ExistingFile checks that s names a file.
func ExistingFile(s string) error {
	_, err := os.Stat(s)
	return err
}

// parseSecret is Parse for a setting with [Setting.Secret].
func (s *Setting) parseSecret(text string) error {
	if err := s.Parse(text); err != nil {
		return Usagef("%s: %w", s.Label(), HideName("cannot open it", err))
	}
	return CheckNoSecret(s.Label(), "", text)
}
