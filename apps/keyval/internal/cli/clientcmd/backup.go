package clientcmd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"filippo.io/age"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/bytesize"
)

const backupAbout = `The backup holds keys, leases, settings, users and roles at a single revision; clients can keep
writing meanwhile. FILE appears only when it is complete, and only you can read it. Use - to write to
standard output. The default name contains the current time. An existing FILE is overwritten, with a note on
standard error, and keeps its permissions. Restore it with keyval restore FILE.

A backup includes the hashes of passwords and tokens. Use -passphrase-file or -recipient to
encrypt it in the age format.

With -archive, it writes the newest state in an archive, or the one given by -at, and needs no cluster.
-identity then also encrypts FILE, unless you pass -passphrase-file or -recipient.
`

// fileTime is the layout of a time in a file's name.
const fileTime = "20060102-150405"

// backupCommand is keyval backup.
func backupCommand() *cmdline.Command {
	var to, keys ageOptions
	var from archiveSource
	var stale bool
	var level, user, passwordFile string
	levels := []string{node.ReadLinearizable.String(), node.ReadStale.String()}
	cmd := &cmdline.Command{
		Name: "backup", Args: "[FILE]", Summary: "write a backup of the cluster to a file",
		Subcommands: backupSubcommands(),
		About:       cmdline.Prose(backupAbout),
		Examples: `
  keyval backup shop.backup

  # Encrypt the backup.
  keyval backup shop.backup -passphrase-file /etc/keyval/passphrase
`,
		Flags: slices.Concat([]*cmdline.Setting{
			{
				Name: "consistency", Arg: "LEVEL", NoEnv: true, Default: levels[0], Words: levels,
				Usage: "linearizable, or stale to back up a node's local state; " + staleLimit,
				Parse: cmdline.OneOf(&level, levels...),
			},
			{Name: "stale", NoEnv: true, Usage: "same as -consistency stale", Parse: cmdline.Bool(&stale)},
			{
				Name: "user", Arg: "NAME", NoEnv: true, Usage: "authenticate with this user's password instead of a login, which needs a leader",
				Parse: cmdline.Text(&user, cmdline.AnyText),
			},
			passwordFileSetting(&passwordFile),
		}, to.encryptSettings(), from.settingsWithAt(), []*cmdline.Setting{keys.identitySetting("archive")}),
	}
	return define(cmd, action{
		offline: from.given,
		run: func(ctx context.Context, s *session) error {
			file := "keyval-" + time.Now().Format(fileTime) + ".backup"
			if len(s.args) > 0 {
				file = s.args[0]
			}
			var options []client.ReadOption
			if stale || level == node.ReadStale.String() {
				options = append(options, client.Stale(0))
			}
			asUser := user != "" || passwordFile != ""
			fromCluster := func() error {
				return s.makeBackup(ctx, file, func(w io.Writer) (fsm.Description, error) { return s.encryptedBackup(ctx, w, &to, options) })
			}
			switch err := from.check(cmd, "-at", "-identity"); {
			case err != nil:
				return err
			case from.given() && (asUser || options != nil):
				return cmdline.Usagef("-archive reads no cluster, so it cannot be combined with -stale, -consistency or -user")
			case from.given():
				return from.save(ctx, s, file, &keys, &to)
			case asUser:
				return s.asUser(ctx, user, passwordFile, fromCluster)
			}
			return fromCluster()
		},
	})
}

// backupCommands are keyval backup, backup verify and backup prune.
func backupSubcommands() []*cmdline.Command {
	var from ageOptions
	return []*cmdline.Command{
		define(&cmdline.Command{
			Name: "backup verify", Args: "FILE", Summary: "verify a backup and print a summary",
			About: cmdline.Prose("Does not need a cluster. The exit code is 1 if the file is corrupt or truncated.\n"),
			Examples: `
  keyval backup verify shop.backup
`,
			Flags: from.decryptSettings(),
		}, action{
			skipLogin: true,
			run: func(ctx context.Context, s *session) error {
				f, err := s.open(s.args[0])
				if err != nil {
					return err
				}
				defer f.Close() //nolint:errcheck // read-only
				d, err := s.describe(ctx, f, &from)
				if err != nil {
					return fmt.Errorf("%s: %w", s.args[0], err)
				}
				if !from.decrypted && (from.passphrase != "" || from.identity != "") {
					s.note("warning: %s is not encrypted", s.args[0])
				}
				return s.printBackup(d)
			},
		}),
		pruneCommand(),
	}
}

func (s *session) makeBackup(ctx context.Context, file string, backup func(io.Writer) (fsm.Description, error)) error {
	var d fsm.Description
	write := func(w io.Writer) (err error) {
		d, err = backup(w)
		return err
	}
	if s.namesStdout(file) {
		return s.writeBinary(write)
	}
	if err := s.writeFile(ctx, file, write); err != nil {
		return err
	}
	return s.result(fields{"file": file, "cluster_id": d.ClusterID, "keys": d.Keys, "revision": d.Revision}, "wrote", file+":", keyCount(d.Keys), "at revision", d.Revision)
}

// encryptedBackup writes a backup, which is encrypted if e says so.
func (s *session) encryptedBackup(ctx context.Context, to io.Writer, e *ageOptions, options []client.ReadOption) (fsm.Description, error) {
	encrypted, err := e.encrypt(ctx, s, to)
	if err != nil {
		return fsm.Description{}, err
	}
	d, err := s.backup(ctx, encrypted, options)
	return d, errors.Join(err, encrypted.Close())
}

// backup writes a backup and parses it as it streams by, so that a corrupt backup is noticed now
// rather than at restore time.
func (s *session) backup(ctx context.Context, to io.Writer, options []client.ReadOption) (fsm.Description, error) {
	show := cmdline.NewCounter(s.stderr, "written")
	defer show.End()
	return describeWritten(func(parser io.Writer) error {
		_, err := s.Backup(ctx, io.MultiWriter(to, parser, show), options...)
		return err
	})
}

// describeWritten returns the summary of the backup that write writes.
func describeWritten(write func(io.Writer) error) (d fsm.Description, err error) {
	from, to := io.Pipe()
	var parsing sync.WaitGroup
	parsing.Go(func() {
		d, err = fsm.Describe(from)
		_ = from.CloseWithError(err) // always returns nil
	})
	failed := write(to)
	_ = to.CloseWithError(failed) // likewise
	parsing.Wait()
	return d, cmp.Or(failed, err)
}

// describe reads a whole backup and returns its summary.
func (s *session) describe(ctx context.Context, f io.Reader, from *ageOptions) (fsm.Description, error) {
	file := bufio.NewReader(f)
	if _, err := file.Peek(1); errors.Is(err, syscall.EISDIR) {
		return fsm.Description{}, errors.New("this is a directory, not a backup file: for an archive, use keyval restore -archive or keyval archive verify")
	} else if err != nil && !errors.Is(err, io.EOF) {
		return fsm.Description{}, err
	}
	opened, err := from.decrypt(ctx, s, file)
	if err != nil {
		return fsm.Description{}, err
	}
	plain := bufio.NewReader(opened)
	if isBolt(plain) {
		return fsm.Description{}, errors.New("this looks like an etcd snapshot, not a backup: load it with keyval import -from-etcd FILE")
	}
	d, err := fsm.Describe(plain)
	if !errors.Is(err, fsm.ErrSnapshot) {
		return d, err
	}
	what := "the file is damaged, or is not a backup"
	if errors.Is(err, io.ErrUnexpectedEOF) {
		what = "the file is empty or truncated, or is not a backup"
	}
	return d, errors.New(strings.Replace(err.Error(), fsm.ErrSnapshot.Error(), what, 1))
}

// isBolt reports whether r begins like a bbolt database, which is the format of etcd's snapshots.
func isBolt(r *bufio.Reader) bool {
	const offset, magic = 16, "\xed\xda\x0c\xed"
	head, _ := r.Peek(offset + len(magic)) // the next read reports an error
	return len(head) > offset && string(head[offset:]) == magic
}

func (s *session) printBackup(d fsm.Description) error {
	if s.format == formatJSON {
		return s.json(struct {
			ClusterID string    `json:"cluster_id"`
			Revision  uint64    `json:"revision"`
			Keys      uint64    `json:"keys"`
			Users     int       `json:"users"`
			Members   []string  `json:"members"`
			Bytes     int64     `json:"bytes"`
			Time      time.Time `json:"time,omitzero"`
			Expanded  uint64    `json:"expanded_bytes"`
			Format    uint32    `json:"format"`
		}{d.ClusterID, d.Revision, d.Keys, d.Users, d.Members, d.Bytes, d.Time.UTC(), d.ExpandedBytes, d.Version})
	}
	return s.table(
		[]string{"cluster", d.ClusterID}, []string{"members", strings.Join(d.Members, ", ")},
		[]string{"revision", fmt.Sprint(d.Revision)}, []string{"keys", fmt.Sprint(d.Keys)},
		[]string{"users", fmt.Sprint(d.Users)}, []string{"size", bytesize.Format(d.Bytes)},
		[]string{"expanded", bytesize.Format(int64(d.ExpandedBytes)) + " in memory"}, []string{"time", backupTime(d)}, //nolint:gosec // a size
		[]string{"format", fmt.Sprint(d.Version)},
	)
}

func backupTime(d fsm.Description) string {
	if d.Time.IsZero() {
		return "unknown: the cluster did not record times yet"
	}
	return zonedTime(d.Time)
}

// ageOptions configures encryption in the age format, with a passphrase or a public key. The zero value
// means no encryption.
type ageOptions struct {
	passphrase, recipient, identity string

	asked     string          // the cached passphrase
	keys      []age.Identity  // the cached contents of identity
	opened    []age.Recipient // encrypt to the identities that have decrypted a file
	decrypted bool            // whether a file was encrypted
}

func (o *ageOptions) passphraseSetting(usage string) *cmdline.Setting {
	return &cmdline.Setting{
		Name: "passphrase-file", Arg: "FILE", Usage: usage, Parse: cmdline.Text(&o.passphrase, cmdline.CheckFile),
	}
}

func (o *ageOptions) encryptSettings() []*cmdline.Setting {
	return []*cmdline.Setting{
		o.passphraseSetting("encrypt the backup with the passphrase in this file"),
		{
			Name: "recipient", Arg: "KEY", NoEnv: true, Usage: "encrypt the backup to a public key from age-keygen (age1...)",
			Parse: func(text string) error {
				o.recipient = text
				_, err := age.ParseX25519Recipient(text)
				return err
			},
		},
	}
}

func (o *ageOptions) decryptSettings() []*cmdline.Setting {
	return []*cmdline.Setting{
		o.passphraseSetting("decrypt the backup with the passphrase in this file"),
		o.identitySetting("backup"),
	}
}

func (o *ageOptions) identitySetting(what string) *cmdline.Setting {
	return &cmdline.Setting{
		Name: "identity", Arg: "FILE", NoEnv: true, Usage: "decrypt the " + what + " with the private key in this file",
		Parse: cmdline.Text(&o.identity, cmdline.CheckFile),
	}
}

// secret reads the passphrase once.
func (o *ageOptions) secret(ctx context.Context, s *session) (string, error) {
	if o.asked != "" {
		return o.asked, nil
	}
	var err error
	o.asked, err = s.password(ctx, o.passphrase, "passphrase")
	if err == nil && o.asked == "" {
		err = cmdline.Usagef("the passphrase is empty")
	}
	return o.asked, err
}

func (o *ageOptions) encrypt(ctx context.Context, s *session, to io.Writer) (io.WriteCloser, error) {
	if o.opened == nil && o.identity != "" { // it has decrypted nothing
		identities, err := o.identities(ctx, s)
		if err != nil {
			return nil, err
		}
		o.opened = recipientsOf(identities)
	}
	switch {
	case o.opened != nil:
		return age.Encrypt(to, o.opened...)
	case o.passphrase != "" && o.recipient != "":
		return nil, cmdline.Usagef("-passphrase-file and -recipient are mutually exclusive")
	case o.recipient != "":
		r, err := age.ParseX25519Recipient(o.recipient)
		if err != nil {
			return nil, err
		}
		return age.Encrypt(to, r)
	case o.passphrase == "" && o.asked == "":
		return nopWriteCloser{to}, nil
	}
	secret, err := o.secret(ctx, s)
	if err != nil {
		return nil, err
	}
	r, err := age.NewScryptRecipient(secret)
	if err != nil {
		return nil, err
	}
	defer freeScrypt()
	return age.Encrypt(to, r)
}

// freeScrypt frees the 256 MiB with which a key was derived from a passphrase. Otherwise the next pass over
// the file would take as much again.
func freeScrypt() { debug.FreeOSMemory() }

type nopWriteCloser struct{ io.Writer }

func (nopWriteCloser) Close() error { return nil }

// ageMagic is the prefix of every age file.
var ageMagic = []byte("age-encryption.org/")

// decrypt returns the plain text of f, which may or may not be encrypted.
func (o *ageOptions) decrypt(ctx context.Context, s *session, f io.Reader) (io.Reader, error) {
	from := bufio.NewReaderSize(f, 64<<10)
	if head, err := from.Peek(len(ageMagic)); err != nil || !bytes.Equal(head, ageMagic) {
		return from, nil
	}
	identities, err := o.identities(ctx, s)
	if err != nil {
		return nil, err
	}
	if o.identity == "" {
		defer freeScrypt()
	}
	opened, err := age.Decrypt(from, identities...)
	if errors.As(err, new(*age.NoIdentityMatchError)) {
		return nil, errors.New("the backup is encrypted with a different passphrase or key")
	}
	o.opened, o.decrypted = recipientsOf(identities), true
	return opened, err
}

// recipientsOf returns the public keys of private ones. age cannot mix post-quantum keys with others,
// so it prefers those.
func recipientsOf(identities []age.Identity) []age.Recipient {
	var classic, hybrid []age.Recipient
	for _, i := range identities {
		switch i := i.(type) {
		case *age.X25519Identity:
			classic = append(classic, i.Recipient())
		case *age.HybridIdentity:
			hybrid = append(hybrid, i.Recipient())
		}
	}
	if hybrid != nil {
		return hybrid
	}
	return classic
}

// privateKeys reads the file of -identity once, because it may be a pipe.
func (o *ageOptions) privateKeys(s *session) ([]age.Identity, error) {
	if o.keys != nil {
		return o.keys, nil
	}
	text, err := s.readAll(o.identity)
	if err != nil {
		return nil, err
	}
	text = bytes.TrimPrefix(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), []byte("\ufeff"))
	if o.keys, err = age.ParseIdentities(bytes.NewReader(text)); err != nil {
		return nil, cmdline.Usagef("-identity %s: no private key in age-keygen's format found", o.identity)
	}
	return o.keys, nil
}

func (o *ageOptions) identities(ctx context.Context, s *session) ([]age.Identity, error) {
	if o.identity != "" {
		return o.privateKeys(s)
	}
	if o.passphrase == "" && !s.questions.OnTerminal() {
		return nil, fmt.Errorf("the backup is encrypted: pass its passphrase with -passphrase-file, or its private key with -identity")
	}
	secret, err := o.secret(ctx, s)
	if err != nil {
		return nil, err
	}
	one, err := age.NewScryptIdentity(secret)
	return []age.Identity{one}, err
}
