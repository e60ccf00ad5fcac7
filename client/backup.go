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

// Backup writes a backup of the cluster at a single revision and returns that revision. Any
// node can serve it while writes continue. Options.Timeout limits only the wait for the backup
// to start, not the transfer. After an error, discard whatever was written.
//
// A backup contains all keys, leases, settings and users, including password hashes. Protect
// it as well as you protect the cluster.
func (c *Client) Backup(ctx context.Context, to io.Writer, options ...ReadOption) (revision uint64, err error) {
	return c.download(ctx, nil, c.read("/backup", url.Values{}, options), to)
}

// download writes the backup that r requests. It begins at the endpoint e, unless that is nil.
func (c *Client) download(ctx context.Context, e *endpoint, r *call, to io.Writer) (revision uint64, err error) {
	if r.invalid != nil {
		return 0, r.invalid
	}
	r.accept = api.TypeBytes
	end := time.Now().Add(c.timeout)
	if r.query.Get(paramConsistency) != levelStale {
		// A backup has the time of its newest log entry, which is old in an idle cluster. A strong read adds
		// an entry. The backup is complete without it.
		_, _ = c.try(ctx, c.read("/settings", url.Values{}, []ReadOption{Strong()}), min(c.timeout/4, attemptTimeout))
	}
	for try := 0; ; try++ {
		if e == nil || try > 0 {
			e = c.next()
		}
		began := time.Now()
		revision, begun, err := c.backupFrom(ctx, e, r, to)
		if err == nil {
			return revision, nil
		}
		r.refusals.record(e, err)
		if ctx.Err() != nil {
			return 0, fmt.Errorf("%w: %w; last error: %w", ErrUnavailable, ctx.Err(), r.refusals.explain(err))
		}
		err = c.checkReplaced(ctx, r, err)
		if begun || kindOf(err) == permanent {
			return 0, err
		}
		if time.Now().After(end) {
			return 0, fmt.Errorf("%w; last error: %w", ErrUnavailable, r.refusals.explain(err))
		}
		c.failedAt(e, err, time.Since(began))
		sleep(ctx, backoff(try))
	}
}

// backupFrom streams a backup from one node. Once it has begun, no other node can resume it.
func (c *Client) backupFrom(ctx context.Context, e *endpoint, r *call, to io.Writer) (revision uint64, begun bool, err error) {
	if err := c.identify(ctx, r.state, c.timeout); err != nil {
		return 0, false, err
	}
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
		silence.Stop() // a slow writer is not a silent node
		if n > 0 {
			if _, err := to.Write(piece[:n]); err != nil {
				return 0, true, err
			}
		}
		if errors.Is(err, io.EOF) {
			return revisionIn(resp.Header), true, nil
		}
		if err != nil {
			return 0, true, fmt.Errorf("%w: the backup was interrupted: %w", ErrUnavailable, err)
		}
	}
}

// restorePart is the size of the parts in which a backup is uploaded. Each is one log entry.
const restorePart = 512 << 10

// RestoreOptions configures [Client.Restore]. The zero value is valid.
type RestoreOptions struct {
	// Access also restores the users, roles and tokens of the backup. The caller must have the
	// root role in the backup as well.
	Access bool
	// Exact keeps none of the cluster's settings and quotas, even if the backup lacks them, and lets the
	// backup exceed the cluster's quota. Use it to undo a restore. All members must support it.
	Exact bool
	// ExceedQuota lets the backup exceed the cluster's quota, without the other effects of Exact. The backup
	// of a full cluster can need it, because the quota does not count the history. All members must support Exact.
	ExceedQuota bool
	// Sent is called with the number of bytes uploaded so far. It may be nil.
	Sent func(bytes uint64)
}

// Restore atomically replaces all keys, leases and settings of the cluster with those of a
// backup, and returns the revision of that change. Nothing changes before then. The cluster
// keeps its nodes, its ID and, unless o.Access is set, its users. Revisions continue above all
// earlier ones, and watches learn that they missed changes: see [ErrCompacted].
//
// The cluster refuses a backup that does not fit in a member's memory, with the code backup_too_large.
//
// Options.Timeout limits only how long the cluster may be without a leader, not the whole
// restore. If that limit is reached or ctx ends after the whole backup was uploaded, Restore
// returns [ErrUnknownOutcome]; restore the backup again in that case.
func (c *Client) Restore(ctx context.Context, backup io.Reader, o RestoreOptions) (revision uint64, err error) {
	path := newRestorePath()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		c.awaitNoLeader(ctx)
	}()
	size, err := c.stage(ctx, path, backup, o)
	if err != nil {
		return 0, c.abortRestore(ctx, path, err)
	}
	body, err := json.Marshal(api.RestoreRequest{Size: size, Access: o.Access, Exact: o.Exact})
	if err != nil {
		return 0, err
	}
	a, err := c.do(ctx, &call{method: http.MethodPost, path: path, body: body, idempotent: true, bound: true, revokes: o.Access, extraTime: longestRestoration})
	if errors.Is(err, ErrUnknownOutcome) {
		return 0, err
	}
	if err != nil {
		return 0, c.abortRestore(ctx, path, err)
	}
	return a.revision, nil
}

// CheckRestore returns an error if a backup does not fit in the cluster's quota or in a member's memory,
// without uploading it. It takes the two sizes that keyval backup verify prints.
func (c *Client) CheckRestore(ctx context.Context, size, expandedSize uint64, o RestoreOptions) (checked api.RestoreResponse, err error) {
	body, err := json.Marshal(api.RestoreRequest{Size: size, ExpandedSize: expandedSize, Exact: o.Exact || o.ExceedQuota, DryRun: true})
	if err != nil {
		return checked, err
	}
	a, err := c.do(ctx, &call{method: http.MethodPost, path: newRestorePath(), body: body, idempotent: true, dryRun: true})
	if err == nil {
		err = api.Unmarshal(a.body, &checked)
	}
	return checked, err
}

func newRestorePath() string {
	return "/restore/" + strconv.FormatUint(1+rand.Uint64N(1<<63), 10)
}

// stage uploads a backup to the cluster and returns its size.
func (c *Client) stage(ctx context.Context, path string, backup io.Reader, o RestoreOptions) (size uint64, err error) {
	if path += "?"; o.Exact || o.ExceedQuota {
		path += "exact=true&"
	}
	part := make([]byte, restorePart)
	for {
		n, err := io.ReadFull(backup, part)
		if n > 0 {
			put := &call{method: http.MethodPut, path: fmt.Sprintf("%soffset=%d", path, size), body: bytes.Clone(part[:n]), idempotent: true, bound: true, extraTime: longestRestoration}
			if _, err := c.do(ctx, put); err != nil {
				return 0, notBegun{err}
			}
			if size += uint64(n); o.Sent != nil {
				o.Sent(size)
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

// longestRestoration is longer than any restore takes.
const longestRestoration = 1000 * time.Hour

// awaitNoLeader returns when the cluster has had no leader for the call timeout, or ctx ends.
func (c *Client) awaitNoLeader(ctx context.Context) {
	const interval = 2 * time.Second // leaves requests for the restore under the lowest rate limit
	for led := time.Now(); ctx.Err() == nil; sleep(ctx, interval) {
		asked := time.Now()
		switch now, err := c.Members(ctx); {
		case err == nil && now.Leader != "":
			led = time.Now()
		case errors.Is(err, ErrTooManyRequests): // the restore itself uses up the limit, so this time does not count
			led = led.Add(time.Since(asked) + interval)
		case time.Since(led) >= c.timeout:
			return
		}
	}
}

// notBegun wraps the error of uploading one part of a backup. Whether the part arrived is
// irrelevant, because nothing changes until the whole backup has arrived.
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

// abortRestore discards the uploaded parts and returns why. If discarding fails, they expire.
func (c *Client) abortRestore(ctx context.Context, path string, why error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), attemptTimeout)
	defer cancel()
	_, _ = c.do(ctx, &call{method: http.MethodDelete, path: path, idempotent: true, bound: true})
	return why
}
