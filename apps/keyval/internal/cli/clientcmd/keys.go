package clientcmd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/recipes"
	"github.com/forkbikash/keyval/core/node"
)

const getAbout = `Prints the value byte for byte. A newline is added only on a terminal. With -prefix, it prints a table
as keyval list does.

` + momentAbout

// getCommand is keyval get.
func getCommand() *cmdline.Command {
	var prefix prefixFlag
	var f listFlags
	cmd := &cmdline.Command{
		Name: "get", Args: "[KEY]", Summary: "print the value of a key",
		About: cmdline.Prose(getAbout),
		Examples: `
  keyval get config/db/host

  # Print the value that the key had two hours ago.
  keyval get config/db/host -at 2h

  # Print all keys under config/db/.
  keyval get -prefix config/db/
`,
		Flags: append(f.pastSettings(), prefix.setting()),
	}
	return define(cmd, action{
		formats: []format{formatRaw, formatTable, formatJSON},
		run: func(ctx context.Context, s *session) error {
			keys, err := prefix.keys(s)
			switch {
			case err != nil:
				return err
			case prefix.flag.Given():
				if !cmd.Flag("-o").Given() {
					s.format = formatTable
				}
				return s.list(ctx, keys, &f)
			case len(s.args) == 0:
				return cmdline.Usagef("get needs KEY: use keyval get [flags] KEY")
			}
			options, err := s.readOptions(ctx, keys, &f.readFlags)
			if err != nil {
				return err
			}
			err = s.get(ctx, s.args[0], options)
			if exit, _ := errors.AsType[cmdline.ExitError](err); f.at.given() && (errors.Is(err, client.ErrNotFound) || exit.Code == exitNotMet) {
				err = cmdline.ExitError{Code: exitNotMet, Err: fmt.Errorf("the key %s did not exist at that time", cmdline.QuoteTruncated(s.args[0]))}
			}
			return s.explainMissingKey(ctx, err, f.consistency())
		},
	})
}

func (s *session) get(ctx context.Context, key string, options []client.ReadOption) error {
	if s.format == formatRaw {
		return s.getRaw(ctx, key, options)
	}
	kv, err := s.getItem(ctx, key, options)
	if err != nil {
		return err
	}
	return s.printKeys([]api.KeyValue{kv}, keyHeading(true))
}

func (s *session) getRaw(ctx context.Context, key string, options []client.ReadOption) error {
	got, err := s.Get(ctx, key, options...)
	if err != nil {
		return err
	}
	if s.onTerminal {
		got.Value = append(got.Value, '\n')
	}
	_, err = s.stdout.Write(got.Value)
	return err
}

// getItem reads a key with its revisions.
func (s *session) getItem(ctx context.Context, key string, options []client.ReadOption) (api.KeyValue, error) {
	for page, err := range s.List(ctx, client.Key(key), options...) {
		if err != nil {
			return api.KeyValue{}, err
		}
		if len(page.Items) == 1 {
			return page.Items[0], nil
		}
		if len(page.Unknown) > 0 || page.Incomplete {
			return api.KeyValue{}, fmt.Errorf("that version of the key %s is no longer available", cmdline.QuoteTruncated(key))
		}
	}
	return api.KeyValue{}, cmdline.ExitError{Code: exitNotMet, Err: fmt.Errorf("key %s not found", cmdline.QuoteTruncated(key))}
}

const putAbout = `VALUE can be any text. Use "-" to read it from standard input, or -file to read it from a file, byte
for byte. If VALUE might look like a flag, put it after --, as in keyval put KEY -- "$value".

With -ttl, the key gets a new lease of its own. A later put replaces that deadline, and without -ttl
makes the key permanent. To keep a key alive for long, renew one lease: see keyval lease grant -h.
`

// putCommand is keyval put.
func putCommand() *cmdline.Command {
	var cond conditionFlags
	var file, lease string
	var ttl time.Duration
	leaseFlag := &cmdline.Setting{
		Name: "lease", Arg: "ID", NoEnv: true,
		Usage: "delete the key when this lease expires or is revoked",
		Parse: cmdline.Text(&lease, cmdline.AnyText),
	}
	return define(&cmdline.Command{
		Name: "put", Args: "KEY [VALUE]", Summary: "store a value under a key",
		About: cmdline.Prose(putAbout),
		Examples: `
  keyval put config/db/host db1.example.com

  # Record why a value changed; keyval history shows the message.
  keyval put config/db/pool 40 -m 'more connections for the sale'

  # Store a key that is deleted after 30 seconds.
  keyval put services/cart/host1 10.0.0.7:8080 -ttl 30s

  # Write only if the key is unchanged since you read it at revision 12.
  keyval put config/db/pool 50 -if-revision 12
`,
		Flags: append([]*cmdline.Setting{
			{
				Name: "file", Arg: "FILE", NoEnv: true,
				Usage: "read the value from a file",
				Parse: cmdline.Text(&file, cmdline.CheckFile),
			},
			leaseFlag,
			{
				Name: "ttl", Arg: "TIME", NoEnv: true,
				Usage: "delete the key after this time, in whole seconds",
				Parse: leaseTTL(&ttl),
			},
		}, cond.settings()...),
	}, action{
		formats: []format{formatTable, formatJSON, formatRaw}, message: true,
		run: func(ctx context.Context, s *session) error {
			conditions, err := cond.conditions()
			if err != nil {
				return err
			}
			if lease != "" && ttl > 0 {
				return cmdline.Usagef("-ttl and -lease are mutually exclusive: a lease has its own TTL")
			}
			if leaseFlag.Given() && lease == "" && ttl == 0 {
				s.note("warning: -lease is empty, so the key never expires: check that keyval lease grant has succeeded")
			}
			value, err := s.value(file)
			if err != nil {
				return err
			}
			var options []client.PutOption
			for _, c := range conditions {
				options = append(options, c)
			}
			if lease != "" {
				options = append(options, client.WithLease(lease))
			}
			if ttl > 0 {
				return s.written(s.putWithTTL(ctx, s.args[0], value, ttl, options))
			}
			return s.written(s.Put(ctx, s.args[0], value, options...))
		},
	})
}

// putWithTTL stores a key with a new lease, which it renews only until the write is answered.
func (s *session) putWithTTL(ctx context.Context, key string, value []byte, ttl time.Duration, options []client.PutOption) (client.Written, error) {
	l, err := s.GrantLease(ctx, ttl)
	if errors.Is(err, client.ErrUnknownOutcome) { // that of the lease; the key is certainly unchanged
		err = fmt.Errorf("the key was not written, because granting its lease failed: %s", withoutOutcome.Replace(cause(err)))
	}
	if err != nil {
		return client.Written{}, err
	}
	defer l.Detach()
	done, err := s.Put(ctx, key, value, append(options, client.WithLease(l.ID()))...)
	if err != nil && !errors.Is(err, client.ErrUnknownOutcome) { // otherwise the lease may hold the key
		_ = l.Close() // if that fails, the lease expires
	}
	return done, err
}

// value returns the value to store: the second argument, standard input, or the contents of file.
func (s *session) value(file string) ([]byte, error) {
	switch {
	case file != "" && len(s.args) > 1:
		return nil, cmdline.Usagef("specify either a value or -file, not both")
	case file != "":
		return s.readAll(file)
	case len(s.args) < 2:
		return nil, cmdline.Usagef(`no value: put it after the key, use "-" to read standard input, or use -file FILE`)
	case s.args[1] == stdinName:
		return s.readAll(stdinName)
	}
	return []byte(s.args[1]), nil
}

// written prints the result of a put. The raw format is just the revision.
func (s *session) written(done client.Written, err error) error {
	switch {
	case err != nil:
		return err
	case s.format == formatJSON:
		return s.json(api.WriteResponse{Revision: done.Revision})
	case s.format == formatRaw:
		return s.line(done.Revision)
	}
	return s.line("revision", done.Revision)
}

// conditionFlags are the flags that make a write conditional.
type conditionFlags struct {
	absent, present bool
	revision        uint64
}

func (f *conditionFlags) settings() []*cmdline.Setting {
	return []*cmdline.Setting{
		{
			Name: "if-absent", NoEnv: true,
			Usage: "only if the key does not exist", Parse: cmdline.Bool(&f.absent),
		},
		{
			Name: "if-present", NoEnv: true,
			Usage: "only if the key exists", Parse: cmdline.Bool(&f.present),
		},
		{
			Name: "if-revision", Arg: "REV", NoEnv: true,
			Usage: "only if the key was last written at this revision",
			Parse: revisionNumber(&f.revision),
		},
	}
}

func (f *conditionFlags) conditions() ([]client.Condition, error) {
	var all []client.Condition
	if f.absent {
		all = append(all, client.IfAbsent())
	}
	if f.present {
		all = append(all, client.IfPresent())
	}
	if f.revision > 0 {
		all = append(all, client.IfUnchanged(f.revision))
	}
	if len(all) > 1 {
		return nil, cmdline.Usagef("-if-absent, -if-present and -if-revision are mutually exclusive")
	}
	return all, nil
}

const delAbout = `Deleting a missing key is not an error unless you pass -if-present. With -prefix, or -from
and -to, all keys in the range are deleted at one revision; -from '' -to '' deletes every key.

Lock keys begin with _locks/ and election keys with _elections/. Deleting one takes the lock or
leadership from its holder immediately, and the holder is named on standard error.
`

// delCommand is keyval del.
func delCommand() *cmdline.Command {
	var keyRange rangeFlags
	var cond conditionFlags
	flags := cond.settings()[1:] // without -if-absent
	return define(&cmdline.Command{
		Name: "del", Args: "[KEY]", Summary: "delete a key or a range of keys",
		Aliases: []string{"delete"},
		About:   cmdline.Prose(delAbout),
		Examples: `
  keyval del config/db/host

  # Delete all keys under sessions/.
  keyval del -prefix sessions/
`,
		Flags: append(keyRange.settings(), flags...),
	}, action{
		formats: []format{formatTable, formatJSON, formatRaw}, message: true,
		run: func(ctx context.Context, s *session) error {
			keys, named, err := keyRange.keysOr(s, client.Key)
			if err != nil {
				return err
			}
			conditions, err := cond.conditions()
			if err != nil {
				return err
			}
			single := len(s.args) == 1
			switch {
			case single:
			case !named:
				return cmdline.Usagef("del needs a KEY, -prefix PREFIX, or -from KEY -to KEY")
			case len(conditions) > 0:
				return cmdline.Usagef("-if-present and -if-revision apply only to a single key")
			case keyRange.byFrom.Given() != keyRange.byTo.Given():
				return cmdline.Usagef("specify both -from and -to: '' stands for the start or the end of the key space")
			case keyRange.byPrefix.Given() && keyRange.prefix == "":
				return cmdline.Usagef("an empty prefix would delete all keys: to do that, use -from '' -to ''")
			}
			holders := s.holders(ctx, keys)
			var done client.Written
			if single {
				done, err = s.Delete(ctx, s.args[0], conditions...)
			} else {
				done, err = s.DeleteRange(ctx, keys)
			}
			if err == nil {
				s.warnEvicted(holders)
			}
			if err == nil && done.Deleted == 0 {
				s.suggestPrefix(ctx)
			}
			return s.explainMissingKey(ctx, s.deleted(done, err), client.Linearizable())
		},
	})
}

// holders returns the clients that would lose a lock or leadership if keys were deleted. Call it
// before the deletion, after which the history may be gone too. It never fails the deletion.
func (s *session) holders(ctx context.Context, keys client.Range) []recipes.Holder {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	all, err := recipes.Holders(ctx, s.Client, keys)
	if err != nil {
		return nil // if the cluster does not answer, the delete will fail too
	}
	return all
}

// warnEvicted warns about the holders that lost a lock or leadership to a deletion.
func (s *session) warnEvicted(holders []recipes.Holder) {
	const limit = 10
	for i, h := range holders {
		if i == limit {
			_, _ = fmt.Fprintf(s.stderr, "keyval: and %d more lost a lock or leadership\n", len(holders)-limit)
			return
		}
		what := "the lock"
		if h.Leads {
			what = "the leadership of"
		}
		_, _ = fmt.Fprintf(s.stderr, "keyval: %s has lost %s %q and is being told to stop\n", cell(string(h.Value), cmdline.MaxShown), what, h.Name)
	}
}

// deleted prints the result of a deletion. The raw format is the number of deleted keys.
func (s *session) deleted(done client.Written, err error) error {
	switch {
	case err != nil:
		return err
	case s.format == formatJSON:
		return s.json(api.WriteResponse{Revision: done.Revision, Deleted: &done.Deleted})
	case s.format == formatRaw:
		return s.line(done.Deleted)
	}
	return s.line("deleted", keyCount(done.Deleted)+", revision", done.Revision)
}

const listAbout = `Without PREFIX, lists all keys. The table truncates long values; -o json prints each key in full, one
per line, and -o raw prints only the keys, one per line. The listing is from a single revision.

` + momentAbout

// listFlags are the flags of keyval list.
type listFlags struct {
	rangeFlags
	readFlags
	limit           uint64
	keysOnly, count bool
}

// listCommand is keyval list.
func listCommand() *cmdline.Command {
	f := &listFlags{}
	settings := append(f.rangeFlags.settings(), []*cmdline.Setting{
		{Name: "limit", Arg: "N", NoEnv: true, Usage: "list at most N keys", Parse: cmdline.Count(&f.limit, 1, math.MaxInt64)},
		{Name: "keys-only", NoEnv: true, Usage: "omit the values", Parse: cmdline.Bool(&f.keysOnly)},
		{Name: "count", NoEnv: true, Usage: "print only the number of keys", Parse: cmdline.Bool(&f.count)},
	}...)
	return define(&cmdline.Command{
		Name: "list", Args: "[PREFIX]", Summary: "list the keys that begin with PREFIX",
		About: cmdline.Prose(listAbout),
		Examples: `
  keyval list config/

  # Count the keys under sessions/.
  keyval list sessions/ -count

  # List the configuration as it was yesterday evening.
  keyval list config/ -at 'yesterday 17:00'
`,
		Flags: append(settings, f.pastSettings()...),
	}, action{
		formats: []format{formatTable, formatJSON, formatRaw},
		run: func(ctx context.Context, s *session) error {
			keys, err := f.keysOrAll(s, client.Prefix)
			if err != nil {
				return err
			}
			return s.list(ctx, keys, f)
		},
	})
}

func (s *session) list(ctx context.Context, keys client.Range, f *listFlags) error {
	options, err := s.readOptions(ctx, keys, &f.readFlags)
	if err != nil {
		return err
	}
	if f.count {
		return s.countKeys(ctx, keys, f, options)
	}
	f.keysOnly = f.keysOnly || s.format == formatRaw
	if f.keysOnly {
		options = append(options, client.KeysOnly())
	}
	left := f.limit
	if left == 0 {
		left = math.MaxInt64
	}
	options = append(options, client.PageSize(int(min(left, pageSize))))
	heading := keyHeading(!f.keysOnly)
	var missing gaps
	for page, err := range s.List(ctx, keys, options...) {
		if err != nil {
			return err
		}
		items := page.Items[:min(uint64(len(page.Items)), left)]
		if err := s.printKeys(items, heading); err != nil {
			return err
		}
		missing.add(page)
		if left -= uint64(len(items)); left == 0 {
			break
		}
		if len(items) > 0 {
			heading = nil
		}
	}
	return missing.err()
}

// printKeys prints a page of keys. heading is nil for all but the first page.
func (s *session) printKeys(items []api.KeyValue, heading []string) error {
	if s.format == formatTable && len(items) > 0 {
		rows := keyRows(items)
		if heading != nil {
			rows = slices.Insert(rows, 0, heading)
		}
		return s.table(rows...)
	}
	for _, kv := range items {
		var err error
		if s.format == formatJSON {
			err = s.json(kv)
		} else {
			err = s.line(kv.Key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

const pageSize = 1000

func (s *session) countKeys(ctx context.Context, keys client.Range, f *listFlags, options []client.ReadOption) error {
	if f.at.given() {
		return cmdline.Usagef("-count cannot be combined with -at: use -rev")
	}
	if f.limit > 0 || f.keysOnly {
		return cmdline.Usagef("-count counts all keys: remove -limit and -keys-only")
	}
	n, revision, err := s.Count(ctx, keys, options...)
	if err != nil {
		return err
	}
	if s.format == formatJSON {
		return s.json(api.Keys{Revision: revision, Items: []api.KeyValue{}, Count: &n})
	}
	return s.line(n)
}

// rangeFlags are the flags that select a range of keys.
type rangeFlags struct {
	prefix, from, to       string
	byPrefix, byFrom, byTo *cmdline.Setting
}

func (f *rangeFlags) settings() []*cmdline.Setting {
	f.byPrefix = &cmdline.Setting{
		Name: "prefix", Arg: "PREFIX", NoEnv: true,
		Usage: "all keys with this prefix",
		Parse: cmdline.Text(&f.prefix, cmdline.AnyText),
	}
	f.byFrom = &cmdline.Setting{
		Name: "from", Arg: "KEY", NoEnv: true,
		Usage: "first key of the range, in byte order",
		Parse: cmdline.Text(&f.from, cmdline.AnyText),
	}
	f.byTo = &cmdline.Setting{
		Name: "to", Arg: "KEY", NoEnv: true,
		Usage: "key at which the range ends (exclusive)",
		Parse: cmdline.Text(&f.to, cmdline.AnyText),
	}
	return []*cmdline.Setting{f.byPrefix, f.byFrom, f.byTo}
}

// keys returns the range that the flags select. named is false if none of them was given.
func (f *rangeFlags) keys() (r client.Range, named bool, err error) {
	between := f.byFrom.Given() || f.byTo.Given()
	switch {
	case f.byPrefix.Given() && between:
		return r, false, cmdline.Usagef("-prefix cannot be combined with -from or -to")
	case f.byPrefix.Given():
		return client.Prefix(f.prefix), true, nil
	case between:
		return client.Between(f.from, f.to), true, nil
	}
	return r, false, nil
}

// keysOr returns the range that the flags select or, if there is an argument instead, the result of
// calling of with it.
func (f *rangeFlags) keysOr(s *session, of func(string) client.Range) (r client.Range, named bool, err error) {
	for _, bound := range []*cmdline.Setting{f.byFrom, f.byTo} {
		if bound.Given() && looksLikeMoment(bound.String()) {
			s.note("warning: -%s %s is a key, not a time or a revision: for those, see keyval history, list -at or watch -since", bound.Name, shellword.Quote(bound.String()))
		}
	}
	r, named, err = f.keys()
	if err != nil || len(s.args) == 0 {
		return r, named, err
	}
	if named {
		return r, false, cmdline.Usagef("specify either %q or range flags, not both", s.args[0])
	}
	return of(s.args[0]), true, nil
}

// keysOrAll is like keysOr, but defaults to all keys.
func (f *rangeFlags) keysOrAll(s *session, of func(string) client.Range) (client.Range, error) {
	r, named, err := f.keysOr(s, of)
	if err == nil && !named {
		r = client.Prefix("")
	}
	return r, err
}

// readFlags are the flags that control the consistency and revision of a read.
type readFlags struct {
	level       node.Consistency
	maxStale    time.Duration
	minRevision uint64
	revision    uint64
	at          momentFlag

	levelFlag *cmdline.Setting
}

func (f *readFlags) settings() []*cmdline.Setting {
	return append(f.levelSettings(), &cmdline.Setting{
		Name: "rev", Arg: "REV", NoEnv: true,
		Usage: "read at this revision of the recent history",
		Parse: revisionNumber(&f.revision),
	})
}

// pastSettings adds -at to the settings.
func (f *readFlags) pastSettings() []*cmdline.Setting {
	return append(f.settings(), f.at.setting("at", "read at this time or revision; it reaches further back than -rev"))
}

// staleLimit ends the description of stale reads.
const staleLimit = "with authentication, that fails after 30 seconds without a leader"

// levelSettings returns the flags for the consistency alone.
func (f *readFlags) levelSettings() []*cmdline.Setting {
	f.levelFlag = &cmdline.Setting{
		Name: "consistency", Arg: "LEVEL", NoEnv: true,
		Usage:   "linearizable, strong (through the log), leader (relies on clocks), or stale to read a node's local state; " + staleLimit,
		Default: node.ReadLinearizable.String(), Words: cmdline.ConsistencyLevels(),
		Parse: cmdline.Consistency(&f.level),
	}
	return []*cmdline.Setting{
		f.levelFlag,
		{
			Name: "max-stale", Arg: "TIME", NoEnv: true,
			Usage: "allow a stale read, at most this old",
			Parse: cmdline.Duration(&f.maxStale, time.Millisecond, 24*time.Hour),
		},
		{
			Name: "min-revision", Arg: "REV", NoEnv: true,
			Usage: "wait until the serving node has reached this revision",
			Parse: revisionNumber(&f.minRevision),
		},
	}
}

// consistency returns the option for the consistency alone.
func (f *readFlags) consistency() client.ReadOption {
	switch {
	case f.maxStale > 0 || f.level == node.ReadStale:
		return client.Stale(f.maxStale)
	case f.level == node.ReadLeader:
		return client.FromLeader()
	case f.level == node.ReadStrong:
		return client.Strong()
	}
	return client.Linearizable()
}

func (f *readFlags) options() ([]client.ReadOption, error) {
	if f.maxStale > 0 && f.levelFlag.Given() && f.level != node.ReadStale {
		return nil, cmdline.Usagef("-max-stale and -consistency=%v are mutually exclusive", f.level)
	}
	options := []client.ReadOption{f.consistency()}
	if f.revision > 0 {
		options = append(options, client.AtRevision(f.revision))
	}
	if f.minRevision > f.revision {
		options = append(options, client.MinRevision(f.minRevision))
	}
	return options, nil
}

// readOptions returns the options of a command with [readFlags.pastSettings].
func (s *session) readOptions(ctx context.Context, keys client.Range, f *readFlags) ([]client.ReadOption, error) {
	options, err := f.options()
	switch {
	case err != nil || !f.at.given():
		return options, err
	case f.revision > 0:
		return nil, cmdline.Usagef("-at and -rev are mutually exclusive")
	}
	return append(options, client.At(f.at.Moment)), s.checkMoments(ctx, keys, options, &f.at)
}

// noLeaderCodes are the error codes of reads that need a leader and find none.
var noLeaderCodes = []string{"no_leader", "not_leader", "leader_unreachable", "read_timeout"}

// adviseOnRead adds a hint to the error of a read: about -timeout if it was only slow, or about stale
// reads if it lacked a quorum and such a read would work. asked is the client's error, and reported is
// the error for the user.
func (s *session) adviseOnRead(ctx context.Context, cmd *cmdline.Command, asked, reported error) error {
	level := cmd.Flag("-consistency")
	given := func(name string) bool {
		f := cmd.Flag(name)
		return f != nil && f.Given()
	}
	if level == nil || cmd.Name == "bench" || given("-min-revision") || !errors.Is(asked, client.ErrUnavailable) {
		return reported
	}
	stale := level.String() == node.ReadStale.String() || given("-stale") || given("-max-stale")
	probe := client.Linearizable()
	if stale {
		probe = client.Stale(0)
	}
	var hint string
	switch refused, _ := errors.AsType[*client.Error](asked); {
	case refused == nil && errors.Is(asked, context.DeadlineExceeded) && s.answersSmallRead(ctx, probe):
		hint = "the cluster answers small reads, so try again with a longer -timeout"
	case !stale && (refused == nil || slices.Contains(noLeaderCodes, refused.Code)) && s.servesStaleReads(ctx):
		hint = "use -consistency stale to read a node's local state without contacting the others"
	default:
		return reported
	}
	return withHint(reported, hint)
}

// answersSmallRead reports whether a small read at the given level succeeds.
func (s *session) answersSmallRead(ctx context.Context, level client.ReadOption) bool {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	_, _, err := s.Count(ctx, client.Key("\x00"), level)
	return err == nil
}

// servesStaleReads reports whether a node serves stale reads, and will keep doing so without a leader.
// With authentication it soon stops, and after a restart it first has to catch up.
func (s *session) servesStaleReads(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	self, err := s.Self(ctx)
	return err == nil && !self.Enforced && s.answersSmallRead(ctx, client.Stale(0))
}
