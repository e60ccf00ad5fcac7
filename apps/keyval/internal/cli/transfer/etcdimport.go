package transfer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/replace"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsource"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// etcdImport imports etcd's data into the cluster.
type etcdImport struct {
	*session.Session
	*etcdFlags
	source etcdsource.Source
	extras ownExtras
	plan   accessPlan

	replacement replace.Replacement
	admitted    bool // it has passed the gate, so an attempt that starts over does not ask again
	noted       bool // the warnings about limits were printed
}

// maxAttempts limits how often the import starts over because etcd compacted the revision being
// read.
const maxAttempts = 5

func importEtcd(ctx context.Context, s *session.Session, f *etcdFlags, dry bool) (err error) {
	if err := f.gate.Open(s, dry); err != nil {
		return err
	}
	source, err := f.open(ctx, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, source.Close()) }()
	i := &etcdImport{Session: s, etcdFlags: f, source: source}
	if err := i.readExtras(ctx); err != nil {
		return err
	}
	i.replacement.Options.Access = i.extras.rules != nil
	apply := i.restore
	switch {
	case dry:
		apply = i.preview
	case f.merge:
		apply = i.mergeKeys
	default:
		if err := i.checkEmpty(ctx); err != nil {
			return err
		}
	}
	for attempt := 1; ; attempt++ {
		contents, err := source.Newest(ctx, f.prefix)
		if err == nil {
			err = i.checkSource(ctx, contents)
		}
		if err == nil && !i.plan.announced {
			err = i.announceAccess(ctx)
		}
		if err == nil {
			err = apply(ctx, contents)
		}
		if errors.Is(err, etcdsource.ErrCompacted) && attempt < maxAttempts {
			s.Note("%v: starting over", err)
			continue
		}
		if err != nil || dry {
			return err
		}
		return errors.Join(i.finishAccess(), i.reportChanges(ctx, contents.Revision()))
	}
}

// checkSource returns an error if -replace would only delete, because of a wrong prefix or address.
func (i *etcdImport) checkSource(ctx context.Context, from etcdsource.Contents) error {
	switch {
	case !i.replace || from.Keys() > 0:
		return nil
	case i.prefix != "":
		return cmdline.Usagef("no key in etcd begins with %q, so -replace would only delete all of the cluster's keys: correct -prefix; nothing was changed", i.prefix)
	}
	count, _, err := i.Count(ctx, client.Prefix(""), client.Linearizable())
	if err == nil && count > 0 {
		return cmdline.Usagef("etcd has no keys, so -replace would only delete the cluster's %s: correct -from-etcd, or delete them first; nothing was changed", session.KeyCount(count))
	}
	return nil // a replacement needs no permission to read
}

// checkEmpty returns an error if the cluster has anything to lose, unless -replace was given.
func (i *etcdImport) checkEmpty(ctx context.Context) error {
	has, err := i.obstacle(ctx)
	if has != "" {
		return cmdline.Usagef("the cluster has %s, which would be deleted: use -replace to confirm, or -merge to keep them; nothing was changed", has)
	}
	return err
}

// obstacle names what the cluster has that makes the import need -replace, or returns "".
func (i *etcdImport) obstacle(ctx context.Context) (string, error) {
	if i.replace {
		return "", nil
	}
	checked, err := i.CheckRestore(ctx, 0, 0, client.RestoreOptions{})
	if err != nil {
		return "", err
	}
	h, err := replace.ReadHoldings(ctx, i.Session, checked)
	switch {
	case err != nil:
		return "", err
	case h.Keys > 0:
		return session.KeyCount(h.Keys), nil
	}
	var has []string
	if h.Leases > 0 {
		has = append(has, session.Counted(h.Leases, "lease"))
	}
	if h.Revision > 0 { // otherwise there is no need to ask a release that may keep no history
		for page, err := range i.History(ctx, client.Prefix(""), client.Linearizable(), client.PageSize(1)) {
			if err != nil && !replace.HasCode(err, api.CodeNotFound) {
				return "", err
			}
			if err != nil || len(page.Changes) > 0 {
				has = append(has, "the earlier versions of deleted keys")
				break
			}
		}
	}
	return strings.Join(has, " and "), nil
}

// pass takes the import through the gate.
func (i *etcdImport) pass(ctx context.Context, from etcdsource.Contents) error {
	r := &i.replacement
	if i.gate.Inspects(ctx) { // otherwise etcd is read only once, which keeps the outage short
		change, err := i.inspect(ctx, from)
		if err != nil {
			return err
		}
		r.Summary = func(context.Context) (string, error) {
			return fmt.Sprintf("etcd has     %s and %s at revision %d\nchange       %v\n", session.KeyCount(r.Backup.Keys), session.Counted(r.Backup.Leases, "lease"), r.Backup.Revision, change), nil
		}
	}
	return i.gate.Admit(ctx, r)
}

// restore replaces the cluster's state with etcd's by streaming it as a backup. This preserves
// revisions, versions and leases, and makes the import atomic.
func (i *etcdImport) restore(ctx context.Context, from etcdsource.Contents) error {
	if !i.admitted {
		if err := i.pass(ctx, from); err != nil {
			return err
		}
		i.admitted = true
	}
	read, write := io.Pipe()
	type composed struct {
		*digest
		leases []fsm.Lease
	}
	done := make(chan composed, 1)
	go func() {
		d := newDigest()
		leases, err := i.compose(ctx, write, from, "importing", func(kv fsm.KeyValue) error { d.add(kv); return nil })
		if err == nil {
			err = i.checkEmpty(ctx) // a client may have started writing meanwhile
		}
		_ = write.CloseWithError(err) // always returns nil
		done <- composed{d, leases}
	}()
	revision, err := i.gate.Replace(ctx, &i.replacement, read, "import again with -replace")
	_ = read.CloseWithError(cmp.Or(err, io.ErrClosedPipe)) // likewise
	was := <-done
	restored := time.Now()
	if err != nil {
		return err
	}
	is, err := i.readBack(ctx, revision, was.keys)
	if err != nil {
		return fmt.Errorf("the import completed at revision %d, but the keys could not be read back for comparison: %w", revision, err)
	}
	missing, err := i.missingLeases(ctx, was.leases, restored)
	if err != nil {
		return fmt.Errorf("the import completed at revision %d, but the leases could not be read back for comparison: %w", revision, err)
	}
	if !is.equals(was.digest) || missing > 0 {
		return fmt.Errorf("the data imported at revision %d differs from etcd: %s with checksum %016x there, %s with %016x here, and %s missing",
			revision, session.KeyCount(was.keys), was.sum.Sum64(), session.KeyCount(is.keys), is.sum.Sum64(), session.Counted(missing, "lease"))
	}
	quotas, _ := i.Quotas(ctx) // the import has succeeded
	replace.NoteExceededPrefixes(i.Session, "import", quotas)
	i.importAccess(ctx)
	verdict, differs := "equal", i.verifyAccess(ctx)
	if differs != "" {
		verdict, differs = "same keys and leases", "; "+differs
	}
	result := session.Fields{"stored": was.keys, "leases": len(was.leases), "revision": revision, "equal": differs == "", "access_changes": i.replacement.Changes}
	return i.Result(result, fmt.Sprintf("imported %s and %s at revision %d; compared with etcd: %s, checksum %016x%s",
		session.KeyCount(was.keys), session.Counted(len(was.leases), "lease"), revision, verdict, was.sum.Sum64(), differs))
}

// compose writes the backup, and calls visit for each key.
func (i *etcdImport) compose(ctx context.Context, to io.Writer, from etcdsource.Contents, doing string, visit func(fsm.KeyValue) error) ([]fsm.Lease, error) {
	current, err := i.currentSettings(ctx)
	if err != nil {
		return nil, err
	}
	settings := i.extras.over(current)
	c, err := i.extras.compose(to, from.Revision(), settings)
	if err != nil {
		return nil, err
	}
	show := cmdline.NewProgress(i.Stderr, doing, from.Keys(), "keys")
	defer show.End()
	longest, keys := 0, uint64(0)
	for kv, err := range from.All(ctx) {
		if err == nil {
			err = cmp.Or(c.Add(kv), visit(kv))
		}
		if err != nil {
			return nil, err
		}
		longest, keys = max(longest, kv.Value.Len()), keys+1
		show.Update(keys)
	}
	leases, err := from.Leases(ctx)
	if err != nil {
		return nil, err
	}
	i.extras.setOwners(leases)
	if err := c.End(leases); err != nil {
		return nil, err
	}
	if show.End(); !i.noted {
		i.noteLimits(settings, uint64(longest), c.Size())
		i.noted = true
	}
	return leases, i.checkSettings(ctx, current)
}

// noteLimits warns if the longest value or the size of the data exceeds the settings.
func (i *etcdImport) noteLimits(settings *pb.Settings, longest, size uint64) {
	if longest > settings.GetMaxValueBytes() {
		i.Note("the longest value has %d bytes, but new values are limited to %d: run %s to allow rewriting it", longest, settings.GetMaxValueBytes(), i.Command(fmt.Sprint("settings max_value_bytes=", longest)))
	}
	// The cluster compares only the compressed upload with its quota.
	if quota := settings.GetQuotaBytes(); quota != 0 && size > quota {
		i.Note("warning: the data has %d bytes, but quota_bytes is %d: unless that is a default, which grows to fit, raise it with keyval settings, or new keys will be refused", size, quota)
	}
}

// checkSettings returns an error if the settings changed after they were written to the backup,
// since restoring it would undo the change.
func (i *etcdImport) checkSettings(ctx context.Context, composed *pb.Settings) error {
	now, err := i.currentSettings(ctx)
	if err == nil && !proto.Equal(now, composed) {
		err = errors.New("the cluster's settings were changed during the import, which would undo that: import again; nothing was changed")
	}
	return err
}

// currentSettings returns the cluster's settings, which the import preserves.
func (i *etcdImport) currentSettings(ctx context.Context) (*pb.Settings, error) {
	now, err := i.Settings(ctx)
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(now)
	if err != nil {
		return nil, err
	}
	s := &pb.Settings{}
	return s, protojson.Unmarshal(text, s) // the field names are the same
}

// readBack computes the digest of the cluster's keys at revision.
func (i *etcdImport) readBack(ctx context.Context, revision, count uint64) (*digest, error) {
	show := cmdline.NewProgress(i.Stderr, "comparing", count, "keys")
	defer show.End()
	d := newDigest()
	for page, err := range i.List(ctx, client.Prefix(""), client.AtRevision(revision), client.PageSize(session.PageSize)) {
		if err != nil {
			return nil, err
		}
		for _, kv := range page.Items {
			d.add(stored(kv))
		}
		show.Update(min(d.keys, count))
	}
	return d, nil
}

// missingLeases counts the leases that are missing from the cluster or have a different TTL. A
// lease whose TTL has passed since the import may have expired, and does not count as missing.
func (i *etcdImport) missingLeases(ctx context.Context, want []fsm.Lease, since time.Time) (missing int, err error) {
	all, err := i.Leases(ctx)
	if err != nil {
		return 0, err
	}
	has := make(map[string]uint64, len(all))
	for _, l := range all {
		has[l.ID] = l.TTL
	}
	passed := time.Since(since)
	for _, l := range want {
		if ttl, found := has[strconv.FormatUint(l.ID, 10)]; ttl != uint64(l.TTL/time.Second) && (found || l.TTL > passed) {
			missing++
		}
	}
	return missing, nil
}

// reportChanges warns if etcd was written to after it was read.
func (i *etcdImport) reportChanges(ctx context.Context, revision uint64) error {
	now, err := i.source.Newest(ctx, i.prefix)
	if err != nil {
		return fmt.Errorf("the import completed, but checking etcd for later changes failed: %w", err)
	}
	if since := now.Revision() - revision; since > 0 {
		i.Note("etcd has had %s since it was read: stop writing to it, then import again", session.Counted(int(since), "write"))
	}
	return nil
}

// mergeKeys adds etcd's keys to the cluster's existing keys.
func (i *etcdImport) mergeKeys(ctx context.Context, from etcdsource.Contents) error {
	show := cmdline.NewProgress(i.Stderr, "importing", from.Keys(), "keys")
	defer show.End()
	to := batch{to: i.Client, limit: batchKeys}
	done, leased := uint64(0), uint64(0)
	for kv, err := range from.All(ctx) {
		if err == nil && kv.Lease != 0 {
			leased++
		} else if err == nil {
			err = to.add(ctx, client.OpPut(kv.Key, kv.Value.Bytes()))
		}
		if errors.Is(err, etcdsource.ErrCompacted) || errors.Is(err, client.ErrUnauthorized) {
			return err // the callers start over, or explain how to log in
		} else if err != nil {
			return to.incomplete(ctx, err)
		}
		done++
		show.Update(done)
	}
	if err := to.store(ctx); err != nil {
		return to.incomplete(ctx, err)
	}
	show.End()
	i.importAccess(ctx)
	return imported(i.Session, to.stored, leased, false, session.Fields{"access_changes": i.replacement.Changes})
}

// digest summarizes the keys of a store for comparison: their count, and a checksum over all their
// fields in key order.
type digest struct {
	keys uint64
	sum  *xxhash.Digest
	buf  []byte
}

func newDigest() *digest { return &digest{sum: xxhash.New()} }

func (d *digest) add(kv fsm.KeyValue) {
	d.keys++
	d.buf = binary.AppendUvarint(d.buf[:0], uint64(len(kv.Key)))
	for _, n := range []uint64{uint64(kv.Value.Len()), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease} {
		d.buf = binary.AppendUvarint(d.buf, n)
	}
	d.buf = append(d.buf, kv.Key...)
	_, _ = d.sum.Write(d.buf) // never fails
	_, _ = d.sum.Write(kv.Value.Bytes())
}

func (d *digest) equals(other *digest) bool {
	return d.keys == other.keys && d.sum.Sum64() == other.sum.Sum64()
}

// stored converts a key from its API form to its state machine form.
func stored(kv api.KeyValue) fsm.KeyValue {
	lease, _ := strconv.ParseUint(kv.Lease, 10, 64) // 0 for none
	return fsm.KeyValue{
		Key: kv.Key, Value: fsm.ValueOf(kv.Value), CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Lease: lease,
	}
}

// preview is the dry run.
func (i *etcdImport) preview(ctx context.Context, from etcdsource.Contents) error {
	if i.merge {
		return i.previewMerge(ctx, from)
	}
	change, err := i.inspect(ctx, from)
	if err != nil {
		return err
	}
	if err := i.gate.Check(ctx, &i.replacement); err != nil {
		return err
	}
	has, err := i.obstacle(ctx)
	if err != nil {
		return err
	}
	if has != "" {
		i.Note("the cluster has %s, so this import needs -replace", has)
	}
	return replace.PrintDryRun(i.Session, change, i.replacement.Changes)
}

// inspect describes the backup that the import would restore, and compares its keys with the cluster's.
func (i *etcdImport) inspect(ctx context.Context, from etcdsource.Contents) (replace.KeyChanges, error) {
	return i.compare(ctx, func(visit func(fsm.KeyValue) error) (err error) {
		i.replacement.Backup, err = replace.DescribeWritten(func(to io.Writer) error {
			_, err := i.compose(ctx, to, from, "comparing", visit)
			return err
		})
		return err
	})
}

func (i *etcdImport) previewMerge(ctx context.Context, from etcdsource.Contents) error {
	c, err := i.compare(ctx, func(visit func(fsm.KeyValue) error) error {
		show := cmdline.NewProgress(i.Stderr, "comparing", from.Keys(), "keys")
		defer show.End()
		read := uint64(0)
		for kv, err := range from.All(ctx) {
			if err == nil && kv.Lease == 0 { // a merge skips the others
				err = visit(kv)
			}
			if err != nil {
				return err
			}
			read++
			show.Update(read)
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.Same, c.Deleted = c.Same+c.Deleted, 0
	return i.Result(c.Fields(i.replacement.Changes), fmt.Sprintf("would add %s, change %d and keep %d; nothing was changed", session.KeyCount(c.Added), c.Changed, c.Same))
}

// compare compares the cluster's keys with those that read visits. Both come in the same order, so it
// needs no buffer.
func (i *etcdImport) compare(ctx context.Context, read func(visit func(fsm.KeyValue) error) error) (c replace.KeyChanges, _ error) {
	next, stop := iter.Pull2(i.listed(ctx))
	defer stop()
	here, err, more := next()
	failed := read(func(kv fsm.KeyValue) error {
		for ; more && err == nil && here.Key < kv.Key; here, err, more = next() {
			c.Deleted++
		}
		switch losesLease := i.merge && here.Lease != ""; {
		case err != nil:
			return err
		case !more || here.Key != kv.Key:
			c.Added++
			return nil
		case bytes.Equal(here.Value, kv.Value.Bytes()) && !losesLease:
			c.Same++
		default:
			c.Changed++
		}
		here, err, more = next()
		return nil
	})
	if failed != nil {
		return c, failed
	}
	for ; more && err == nil; here, err, more = next() {
		c.Deleted++
	}
	return c, err
}

// listed iterates over the cluster's keys.
func (i *etcdImport) listed(ctx context.Context) iter.Seq2[api.KeyValue, error] {
	return func(yield func(api.KeyValue, error) bool) {
		for page, err := range i.List(ctx, client.Prefix(""), client.Linearizable(), client.PageSize(session.PageSize)) {
			if err != nil {
				yield(api.KeyValue{}, err)
				return
			}
			for _, kv := range page.Items {
				if !yield(kv, nil) {
					return
				}
			}
		}
	}
}
