package clientcmd

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/client/api"
)

// leaseCommands are keyval lease grant, keep, revoke and list.
func leaseCommands() []*cmdline.Command {
	return []*cmdline.Command{
		define(&cmdline.Command{
			Name: "lease grant", Args: "TTL", Summary: "grant a lease and print its ID",
			About: cmdline.Prose(`TTL is a duration such as 30s or 10m, or a number of seconds. Keys stored with -lease ID are deleted
when the lease expires, because it was not renewed within TTL, or is revoked with keyval lease revoke.
`),
			Examples: `
  # Register a service for as long as keyval lease keep runs.
  lease=$(keyval lease grant 30s) || exit
  keyval put services/cart/host1 10.0.0.7:8080 -lease "$lease"
  keyval lease keep "$lease"
`,
		}, action{
			formats: []format{formatRaw, formatJSON},
			run:     grantLease,
		}),
		define(&cmdline.Command{
			Name: "lease keep", Args: "ID", Summary: "renew a lease until Ctrl-C",
			About: cmdline.Prose(`After Ctrl-C, the lease lasts for one more TTL. Exit code 1 means that the lease may be lost: no node
was reachable for most of its TTL, or it was revoked.
`),
			Examples: `
  lease=$(keyval lease grant 30s)
  keyval lease keep "$lease"
`,
		}, action{run: keepLease}),
		define(&cmdline.Command{
			Name: "lease revoke", Args: "ID", Summary: "revoke a lease and delete its keys",
			Examples: `
  # Delete a service's keys now, before their lease expires.
  keyval lease revoke "$lease"
`,
		}, action{
			formats: []format{formatTable, formatJSON, formatRaw},
			run: func(ctx context.Context, s *session) error {
				return s.deleted(s.RevokeLease(ctx, s.args[0]))
			},
		}),
		define(&cmdline.Command{
			Name: "lease list", Args: "[ID]", Summary: "list all leases, or the keys of one",
			Examples: `
  keyval lease list

  # Show the keys that one lease keeps alive.
  keyval lease list "$lease"
`,
		}, action{
			formats: []format{formatTable, formatJSON, formatRaw},
			run:     listLeases,
		}),
	}
}

// leaseTTL returns a parser for the TTL of a lease.
func leaseTTL(to *time.Duration) func(string) error {
	return func(text string) (err error) {
		if *to, err = cmdline.Time(text); err != nil || *to < time.Second || *to%time.Second != 0 {
			return errors.New("use whole seconds, at least 1, such as 30, 30s, 10m or 7d")
		}
		return nil
	}
}

func grantLease(ctx context.Context, s *session) error {
	var ttl time.Duration
	if err := leaseTTL(&ttl)(s.args[0]); err != nil {
		return cmdline.Usagef("invalid TTL %q: %w", s.args[0], err)
	}
	l, err := s.GrantLease(ctx, ttl)
	if err != nil {
		return err
	}
	l.Detach()
	if s.format == formatJSON {
		return s.json(api.Lease{ID: l.ID(), TTL: uint64(l.TTL() / time.Second)})
	}
	return s.line(l.ID())
}

func keepLease(ctx context.Context, s *session) error {
	l, err := s.KeepLease(ctx, s.args[0])
	if err != nil {
		return err
	}
	defer l.Detach()
	if err := errors.Join(s.line("renewing lease", l.ID(), "with a TTL of", l.TTL()), s.stdout.Flush()); err != nil {
		return err
	}
	return hold(ctx, l)
}

// expirable is a lease, or something built on one, such as a lock.
type expirable interface {
	Done() <-chan struct{}
	Err() error
}

// hold blocks until ctx is done or l is lost. In the second case it returns the reason.
func hold(ctx context.Context, l expirable) error {
	select {
	case <-l.Done():
		return cmdline.ExitError{Code: cmdline.ExitFailure, Err: errors.New(cause(l.Err()))}
	case <-ctx.Done():
		return nil
	}
}

func listLeases(ctx context.Context, s *session) error {
	if len(s.args) == 0 {
		all, err := s.Leases(ctx)
		if err != nil {
			return err
		}
		return s.leases(all, "LEASE", "TTL", "REMAINING")
	}
	l, err := s.Lease(ctx, s.args[0])
	switch {
	case err != nil:
		return err
	case s.format == formatRaw:
		for _, kv := range l.Keys {
			if err := s.line(kv.Key); err != nil {
				return err
			}
		}
		return nil
	}
	return s.leases([]api.Lease{l}, "LEASE", "TTL", "REMAINING", "KEYS")
}

// leases prints leases. The raw format is their IDs.
func (s *session) leases(all []api.Lease, heading ...string) error {
	rows := [][]string{heading}
	for _, l := range all {
		switch s.format {
		case formatJSON:
			if err := s.json(l); err != nil {
				return err
			}
		case formatRaw:
			if err := s.line(l.ID); err != nil {
				return err
			}
		}
		left := "-"
		if l.Remaining != nil {
			left = seconds(*l.Remaining)
		}
		row := []string{l.ID, seconds(l.TTL), left}
		if len(heading) > len(row) {
			var keys []string
			for _, kv := range l.Keys {
				keys = append(keys, cell(kv.Key, len(kv.Key)))
			}
			row = append(row, strings.Join(keys, " "))
		}
		rows = append(rows, row)
	}
	if s.format != formatTable {
		return nil
	}
	return s.table(rows...)
}

func seconds(n uint64) string { return (time.Duration(n) * time.Second).String() }
