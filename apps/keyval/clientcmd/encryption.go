package clientcmd

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
)

// seal is how a file is encrypted: in the format of age, by a passphrase or to a public key. The
// zero value leaves it as it is.
type seal struct {
	passphrase, recipient, identity string

	asked string // the passphrase, once it was read
}

func (e *seal) passphraseSetting(usage string) *cmdline.Setting {
	return &cmdline.Setting{
		Name: "passphrase-file", Arg: "FILE", Usage: usage, Parse: cmdline.Text(&e.passphrase, cmdline.CheckFile),
	}
}

func (e *seal) encryptSettings() []*cmdline.Setting {
	return []*cmdline.Setting{
		e.passphraseSetting("encrypt the backup with the passphrase in this file"),
		{
			Name: "recipient", Arg: "KEY", NoEnv: true, Usage: "encrypt the backup to a public key from age-keygen (age1...)",
			Parse: func(text string) error {
				e.recipient = text
				_, err := age.ParseX25519Recipient(text)
				return err
			},
		},
	}
}

func (e *seal) decryptSettings() []*cmdline.Setting {
	return []*cmdline.Setting{
		e.passphraseSetting("decrypt the backup with the passphrase in this file"),
		{
			Name: "identity", Arg: "FILE", NoEnv: true, Usage: "decrypt the backup with the private key in this file",
			Parse: cmdline.Text(&e.identity, cmdline.CheckFile),
		},
	}
}

// secret reads the passphrase once.
func (e *seal) secret(ctx context.Context, s *session) (string, error) {
	if e.asked != "" {
		return e.asked, nil
	}
	var err error
	e.asked, err = s.password(ctx, e.passphrase, "passphrase")
	if err == nil && e.asked == "" {
		err = cmdline.Usagef("the passphrase is empty")
	}
	return e.asked, err
}

func (e *seal) encrypt(ctx context.Context, s *session, to io.Writer) (io.WriteCloser, error) {
	switch {
	case e.passphrase != "" && e.recipient != "":
		return nil, cmdline.Usagef("-passphrase-file and -recipient are mutually exclusive")
	case e.recipient != "":
		r, err := age.ParseX25519Recipient(e.recipient)
		if err != nil {
			return nil, err
		}
		return age.Encrypt(to, r)
	case e.passphrase == "":
		return plainly{to}, nil
	}
	secret, err := e.secret(ctx, s)
	if err != nil {
		return nil, err
	}
	r, err := age.NewScryptRecipient(secret)
	if err != nil {
		return nil, err
	}
	return age.Encrypt(to, r)
}

type plainly struct{ io.Writer }

func (plainly) Close() error { return nil }

// begins is how a file of age does.
var begins = []byte("age-encryption.org/")

// decrypt returns what is in a file, which may be encrypted.
func (e *seal) decrypt(ctx context.Context, s *session, f io.Reader) (io.Reader, error) {
	from := bufio.NewReaderSize(f, 64<<10)
	if head, err := from.Peek(len(begins)); err != nil || !bytes.Equal(head, begins) {
		return from, nil
	}
	identities, err := e.identities(ctx, s)
	if err != nil {
		return nil, err
	}
	opened, err := age.Decrypt(from, identities...)
	if errors.As(err, new(*age.NoIdentityMatchError)) {
		return nil, errors.New("the backup is encrypted with a different passphrase or key")
	}
	return opened, err
}

func (e *seal) identities(ctx context.Context, s *session) ([]age.Identity, error) {
	if e.identity != "" {
		text, err := s.readAll(e.identity)
		if err != nil {
			return nil, err
		}
		text = bytes.TrimPrefix(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), []byte("\ufeff"))
		found, err := age.ParseIdentities(strings.NewReader(string(text)))
		if err != nil {
			return nil, cmdline.Usagef("-identity %s: no private key in age-keygen's format found", e.identity)
		}
		return found, nil
	}
	if e.passphrase == "" && !s.questions.OnTerminal() {
		return nil, fmt.Errorf("the backup is encrypted: pass its passphrase with -passphrase-file, or its private key with -identity")
	}
	secret, err := e.secret(ctx, s)
	if err != nil {
		return nil, err
	}
	one, err := age.NewScryptIdentity(secret)
	return []age.Identity{one}, err
}
