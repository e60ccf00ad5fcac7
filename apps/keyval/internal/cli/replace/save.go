package replace

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/fsm"
)

// EncryptedBackup writes a backup, which is encrypted if e says so.
func EncryptedBackup(ctx context.Context, s *session.Session, to io.Writer, e *AgeOptions, options []client.ReadOption) (fsm.Description, error) {
	encrypted, err := e.Encrypt(ctx, s, to)
	if err != nil {
		return fsm.Description{}, err
	}
	d, err := backup(ctx, s, encrypted, options)
	return d, errors.Join(err, encrypted.Close())
}

// backup writes a backup and parses it as it streams by, so that a corrupt backup is noticed now
// rather than at restore time.
func backup(ctx context.Context, s *session.Session, to io.Writer, options []client.ReadOption) (fsm.Description, error) {
	show := cmdline.NewCounter(s.Stderr, "written")
	defer show.End()
	return DescribeWritten(func(parser io.Writer) error {
		_, err := s.Backup(ctx, io.MultiWriter(to, parser, show), options...)
		return err
	})
}

// DescribeWritten returns the summary of the backup that write writes.
func DescribeWritten(write func(io.Writer) error) (d fsm.Description, err error) {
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
