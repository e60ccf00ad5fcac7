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

// ageOptions configures encryption in the age format, with a passphrase or a public key. The zero value
// means no encryption.
type ageOptions struct {
	passphrase, recipient, identity string

	asked string // the cached passphrase
}

func (e *ageOptions) passphraseSetting(usage string) *cmdline.Setting {
	return &cmdline.Setting{
		Name: "passphrase-file", Arg: "FILE", Usage: usage, Parse: cmdline.Text(&e.passphrase, cmdline.CheckFile),
	}
}

func (e *ageOptions) encryptSettings() []*cmdline.Setting {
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

func (e *ageOptions) decryptSettings() []*cmdline.Setting {
	return []*cmdline.Setting{
		e.passphraseSetting("decrypt the backup with the passphrase in this file"),
		{
			Name: "identity", Arg: "FILE", NoEnv: true, Usage: "decrypt the backup with the private key in this file",
			Parse: cmdline.Text(&e.identity, cmdline.CheckFile),
		},
	}
}

// secret reads the passphrase once.
func (e *ageOptions) secret(ctx context.Context, s *session) (string, error) {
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

func (e *ageOptions) encrypt(ctx context.Context, s *session, to io.Writer) (io.WriteCloser, error) {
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
		return nopWriteCloser{to}, nil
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

type nopWriteCloser struct{ io.Writer }

func (nopWriteCloser) Close() error { return nil }

// ageMagic is the prefix of every age file.
var ageMagic = []byte("age-encryption.org/")

// decrypt returns the plain text of f, which may or may not be encrypted.
func (e *ageOptions) decrypt(ctx context.Context, s *session, f io.Reader) (io.Reader, error) {
	from := bufio.NewReaderSize(f, 64<<10)
	if head, err := from.Peek(len(ageMagic)); err != nil || !bytes.Equal(head, ageMagic) {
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

func (e *ageOptions) identities(ctx context.Context, s *session) ([]age.Identity, error) {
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
