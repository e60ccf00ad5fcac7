package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// Backup writes everything that the cluster has, at one revision, and returns that. Any node can
// make one, while writes go on. It takes as long as it needs: Options.Timeout bounds only how long
// it takes to begin. After an error, what was written is worth nothing.
//
// A backup has all keys, leases, settings and users, their password hashes too: keep it as safe as
// the cluster.
func (c *Client) Backup(ctx context.Context, to io.Writer, options ...ReadOption) (revision uint64, err error) {
	r := c.read("/backup", url.Values{}, options)
	r.accept = api.TypeBytes
	end := time.Now().Add(c.timeout)
	for try := 0; ; try++ {
		e := c.next()
		began := time.Now()
		revision, begun, err := c.backupFrom(ctx, e, r, to)
		if err == nil {
			return revision, nil
		}
		if ctx.Err() != nil {
			return 0, fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
		}
		err = c.judge(ctx, r, err)
		if begun || fateOf(err) == final || time.Now().After(end) {
			return 0, err
		}
		c.failedAt(e, err, time.Since(began))
		sleep(ctx, backoff(try))
	}
}

// backupFrom has one node make the backup. Once that has begun, no other can go on with it.
func (c *Client) backupFrom(ctx context.Context, e *endpoint, r *call, to io.Writer) (revision uint64, begun bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(c.timeout, cancel)
	defer silence.Stop()
	resp, err := c.open(ctx, e, r)
	if err != nil {
		return 0, false, err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	piece := make([]byte, 64<<10)
	for {
		silence.Reset(longestSilence)
		n, err := resp.Body.Read(piece)
		silence.Stop() // whoever writes may take its time
		if n > 0 {
			if _, err := to.Write(piece[:n]); err != nil {
				return 0, true, err
			}
		}
		if errors.Is(err, io.EOF) {
			return revisionIn(resp.Header), true, nil
		}
		if err != nil {
			return 0, true, fmt.Errorf("%w: the backup broke off: %w", ErrUnavailable, err)
		}
	}
}

// restorePart is how much of a backup is sent at once. Each part is one entry of the log.
const restorePart = 512 << 10

// RestoreOptions of [Client.Restore]. The zero value works.
type RestoreOptions struct {
	// Access has the cluster take the users, roles and tokens of the backup, too. Who asks must
	// have the role root there as well.
	Access bool
	// Sent is told how many bytes the cluster has. Nil is nobody.
	Sent func(bytes uint64)
}

// Restore replaces all keys, leases and settings of the cluster by those of a backup, at once, and
// returns the revision of that. Until then nothing changes. The cluster stays itself: its nodes,
// its id, and its users unless the options say otherwise. Revisions go on above all that there
// were, and watches are told that they have missed something: see [ErrCompacted].
//
// It takes as long as it needs: Options.Timeout bounds only how long the cluster may be without a
// leader. The error is [ErrUnknownOutcome] if that is so, or ctx ends, when the cluster has the whole
// backup: then restore it again.
func (c *Client) Restore(ctx context.Context, backup io.Reader, o RestoreOptions) (revision uint64, err error) {
	path := "/restore/" + strconv.FormatUint(1+rand.Uint64N(1<<63), 10) //nolint:gosec // to tell restorations apart
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		c.awaitNoLeader(ctx)
	}()
	size, err := c.stage(ctx, path, backup, o.Sent)
	if err != nil {
		return 0, c.giveUp(ctx, path, err)
	}
	body, err := json.Marshal(api.RestoreRequest{Size: size, Access: o.Access})
	if err != nil {
		return 0, err
	}
	a, err := c.do(ctx, &call{method: http.MethodPost, path: path, body: body, again: true, bound: true, work: longestRestoration})
	if errors.Is(err, ErrUnknownOutcome) {
		return 0, err
	}
	if err != nil {
		return 0, c.giveUp(ctx, path, err)
	}
	return a.revision, nil
}

// stage has the cluster keep a backup, and returns its size.
func (c *Client) stage(ctx context.Context, path string, backup io.Reader, sent func(bytes uint64)) (size uint64, err error) {
	part := make([]byte, restorePart)
	for {
		n, err := io.ReadFull(backup, part)
		if n > 0 {
			put := &call{method: http.MethodPut, path: fmt.Sprintf("%s?offset=%d", path, size), body: bytes.Clone(part[:n]), again: true, bound: true, work: longestRestoration}
			if _, err := c.do(ctx, put); err != nil {
				return 0, notBegun{err}
			}
			if size += uint64(n); sent != nil {
				sent(size)
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return size, nil
		}
		if err != nil {
			return 0, err
		}
	}
}

// longestRestoration is more time than any cluster needs.
const longestRestoration = 1000 * time.Hour

// awaitNoLeader returns when nobody has led the cluster for as long as a call may take.
func (c *Client) awaitNoLeader(ctx context.Context) {
	for led := time.Now(); ctx.Err() == nil && time.Since(led) < c.timeout; sleep(ctx, time.Second) {
		if now, err := c.Members(ctx); err == nil && now.Leader != "" {
			led = time.Now()
		}
	}
}

// notBegun is why a part of a backup is not known to have come. Whether it has makes no difference:
// nothing changes before the whole backup is there.
type notBegun struct{ error }

func (e notBegun) Error() string {
	return strings.Replace(e.error.Error(), ErrUnknownOutcome.Error(), ErrUnavailable.Error(), 1)
}

// Is implements the matching of [errors.Is]. There is no Unwrap, which would find ErrUnknownOutcome.
func (e notBegun) Is(target error) bool {
	return target != ErrUnknownOutcome && errors.Is(e.error, target) || target == ErrUnavailable && errors.Is(e.error, ErrUnknownOutcome)
}

// As implements the matching of [errors.As].
func (e notBegun) As(target any) bool { return errors.As(e.error, target) }

// giveUp has the cluster forget what was sent, and returns why. If that fails, the next restoration
// does it.
func (c *Client) giveUp(ctx context.Context, path string, why error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	_, _ = c.do(ctx, &call{method: http.MethodDelete, path: path, again: true, bound: true})
	return why
}
