package clientcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/etcdsource"
	"github.com/forkbikash/keyval/client"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// etcdImport brings what an etcd has into the cluster.
type etcdImport struct {
	*session
	*etcdFlags
	source etcdsource.Source
}

// mostAttempts is how often etcd is read anew because it has compacted what was read.
const mostAttempts = 5

func (s *session) importEtcd(ctx context.Context, f *etcdFlags, dry bool) (err error) {
	source, err := f.open(ctx, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, source.Close()) }()
	i := &etcdImport{s, f, source}
	bring := i.restore
	switch {
	case dry:
		bring = i.preview
	case f.merge:
		bring = i.mergeKeys
	default:
		if err := i.checkRoom(ctx); err != nil {
			return err
		}
	}
	for attempt := 1; ; attempt++ {
		contents, err := source.Newest(ctx, f.prefix)
		if err == nil {
			err = bring(ctx, contents)
		}
		if errors.Is(err, etcdsource.ErrCompacted) && attempt < mostAttempts {
			s.note("%v: beginning anew", err)
			continue
		}
		if err != nil || dry {
			return err
		}
		return errors.Join(i.bringAccess(ctx), i.tellChanges(ctx, contents.Revision()))
	}
}

// checkRoom refuses to take the place of keys, unless that is what was asked for.
func (i *etcdImport) checkRoom(ctx context.Context) error {
	if i.replace {
		return nil
	}
	count, _, err := i.Count(ctx, client.Prefix(""), client.Linearizable())
	if err == nil && count > 0 {
		err = cmdline.Usagef("the cluster has %s, which would go: say -replace if that is meant, or -merge to keep them; nothing was changed", keyCount(count))
	}
	return err
}

// restore has the cluster begin with what etcd has: a backup is made of it on the way. So
// revisions, versions and leases stay what they are, and all is there at once.
func (i *etcdImport) restore(ctx context.Context, from etcdsource.Contents) error {
	read, write := io.Pipe()
	type composed struct {
		*digest
		leases []fsm.Lease
	}
	done := make(chan composed, 1)
	go func() {
		d := newDigest()
		leases, err := i.compose(ctx, write, from, d)
		_ = write.CloseWithError(err) // it always returns nil
		done <- composed{d, leases}
	}()
	revision, err := i.Restore(ctx, read, client.RestoreOptions{})
	_ = read.CloseWithError(cmp.Or(err, io.ErrClosedPipe)) // the same
	was := <-done
	restored := time.Now()
	if err != nil {
		return unsure(err, "import again with -replace")
	}
	is, err := i.readBack(ctx, revision, was.keys)
	if err != nil {
		return fmt.Errorf("all was imported at revision %d, and could not be read again to compare it: %w", revision, err)
	}
	missing, err := i.missingLeases(ctx, was.leases, restored)
	if err != nil {
		return fmt.Errorf("all was imported at revision %d, and its leases could not be read again to compare them: %w", revision, err)
	}
	if !is.equals(was.digest) || missing > 0 {
		return fmt.Errorf("what was imported at revision %d is not what etcd has: %s with checksum %016x there, %s with %016x here, and %s missing",
			revision, keyCount(was.keys), was.sum.Sum64(), keyCount(is.keys), is.sum.Sum64(), counted(missing, "lease"))
	}
	return i.line(fmt.Sprintf("imported %s and %s at revision %d; compared with etcd: equal, checksum %016x",
		keyCount(was.keys), counted(len(was.leases), "lease"), revision, was.sum.Sum64()))
}

// compose writes the backup.
func (i *etcdImport) compose(ctx context.Context, to io.Writer, from etcdsource.Contents, d *digest) ([]fsm.Lease, error) {
	settings, err := i.currentSettings(ctx)
	if err != nil {
		return nil, err
	}
	c, err := fsm.Compose(to, from.Revision(), settings)
	if err != nil {
		return nil, err
	}
	show := cmdline.NewProgress(i.stderr, "importing", from.Keys(), "keys")
	defer show.End()
	longest := 0
	for kv, err := range from.All(ctx) {
		if err == nil {
			err = c.Add(kv)
		}
		if err != nil {
			return nil, err
		}
		d.add(kv)
		longest = max(longest, len(kv.Value))
		show.Update(d.keys)
	}
	leases, err := from.Leases(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.End(leases); err != nil {
		return nil, err
	}
	if show.End(); uint64(longest) > settings.GetMaxValueBytes() {
		i.note("the longest value has %d bytes, and new ones can have %d: keyval settings max_value_bytes=%d lets it be written again", longest, settings.GetMaxValueBytes(), longest)
	}
	if err := i.checkSettings(ctx, settings); err != nil {
		return nil, err
	}
	return leases, i.checkRoom(ctx) // somebody may have begun to write
}

// checkSettings refuses to undo a change of the settings that the backup has.
func (i *etcdImport) checkSettings(ctx context.Context, composed *pb.Settings) error {
	now, err := i.currentSettings(ctx)
	if err == nil && !proto.Equal(now, composed) {
		err = errors.New("the cluster's settings were changed during the import, which would undo that: import again; nothing was changed")
	}
	return err
}

// currentSettings are the cluster's, which stay.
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
	return s, protojson.Unmarshal(text, s) // both have the same names
}

// readBack makes the digest of what the cluster has since a revision.
func (i *etcdImport) readBack(ctx context.Context, revision, count uint64) (*digest, error) {
	show := cmdline.NewProgress(i.stderr, "comparing", count, "keys")
	defer show.End()
	d := newDigest()
	for page, err := range i.List(ctx, client.Prefix(""), client.AtRevision(revision), client.PageSize(pageSize)) {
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

// missingLeases counts the leases that the cluster does not have as they were. One that lasts for
// less time than has passed may have ended.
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

// tellChanges says whether etcd was written to since it was read.
func (i *etcdImport) tellChanges(ctx context.Context, revision uint64) error {
	now, err := i.source.Newest(ctx, i.prefix)
	if err != nil {
		return fmt.Errorf("all was imported, and it is not known whether etcd has changed since: %w", err)
	}
	if since := now.Revision() - revision; since > 0 {
		i.note("etcd has changed %d times since it was read: when nobody writes to it any more, import again", since)
	}
	return nil
}

// mergeKeys puts keys beside those that the cluster has.
func (i *etcdImport) mergeKeys(ctx context.Context, from etcdsource.Contents) error {
	show := cmdline.NewProgress(i.stderr, "importing", from.Keys(), "keys")
	defer show.End()
	to := batch{to: i.Client, most: batchKeys}
	done, leased := uint64(0), uint64(0)
	for kv, err := range from.All(ctx) {
		if err == nil && kv.Lease != 0 {
			leased++
		} else if err == nil {
			err = to.add(ctx, client.OpPut(kv.Key, kv.Value))
		}
		if err != nil {
			return err
		}
		done++
		show.Update(done)
	}
	if err := to.store(ctx); err != nil {
		return fmt.Errorf("%w; %s stored until then: start again to go on", failure(ctx, err), keyCount(to.stored))
	}
	show.End()
	if leased > 0 {
		return i.line("stored", keyCount(to.stored)+", and left out", keyCount(leased), "with a lease")
	}
	return i.line("stored", keyCount(to.stored))
}

// counted is a number with its noun.
func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
