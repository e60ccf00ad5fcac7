package clientcmd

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
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/etcdsource"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// etcdImport imports etcd's data into the cluster.
type etcdImport struct {
	*session
	*etcdFlags
	source etcdsource.Source
	extras ownExtras
}

// maxAttempts limits how often the import starts over because etcd compacted the revision being
// read.
const maxAttempts = 5

func (s *session) importEtcd(ctx context.Context, f *etcdFlags, dry bool) (err error) {
	source, err := f.open(ctx, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, source.Close()) }()
	i := &etcdImport{session: s, etcdFlags: f, source: source}
	if err := i.readExtras(ctx); err != nil {
		return err
	}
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
			err = apply(ctx, contents)
		}
		if errors.Is(err, etcdsource.ErrCompacted) && attempt < maxAttempts {
			s.note("%v: starting over", err)
			continue
		}
		if err != nil || dry {
			return err
		}
		return errors.Join(i.importAccess(ctx), i.reportChanges(ctx, contents.Revision()))
	}
}

// checkEmpty returns an error if the cluster has keys, unless -replace was given.
func (i *etcdImport) checkEmpty(ctx context.Context) error {
	if i.replace {
		return nil
	}
	count, _, err := i.Count(ctx, client.Prefix(""), client.Linearizable())
	if err == nil && count > 0 {
		err = cmdline.Usagef("the cluster has %s, which would be deleted: use -replace to confirm, or -merge to keep them; nothing was changed", keyCount(count))
	}
	return err
}

// restore replaces the cluster's state with etcd's by streaming it as a backup. This preserves
// revisions, versions and leases, and makes the import atomic.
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
		_ = write.CloseWithError(err) // always returns nil
		done <- composed{d, leases}
	}()
	revision, err := i.Restore(ctx, read, client.RestoreOptions{Access: i.extras.rules != nil})
	_ = read.CloseWithError(cmp.Or(err, io.ErrClosedPipe)) // likewise
	was := <-done
	restored := time.Now()
	if err != nil {
		return explainUnknownOutcome(err, "import again with -replace")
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
			revision, keyCount(was.keys), was.sum.Sum64(), keyCount(is.keys), is.sum.Sum64(), counted(missing, "lease"))
	}
	quotas, _ := i.Quotas(ctx) // an older release has none, and the import has succeeded
	i.noteExceededPrefixes("import", quotas)
	return i.result(fields{"stored": was.keys, "leases": len(was.leases), "revision": revision}, fmt.Sprintf("imported %s and %s at revision %d; compared with etcd: equal, checksum %016x",
		keyCount(was.keys), counted(len(was.leases), "lease"), revision, was.sum.Sum64()))
}

// compose writes the backup.
func (i *etcdImport) compose(ctx context.Context, to io.Writer, from etcdsource.Contents, d *digest) ([]fsm.Lease, error) {
	current, err := i.currentSettings(ctx)
	if err != nil {
		return nil, err
	}
	settings := i.extras.over(current)
	c, err := i.extras.compose(to, from.Revision(), settings)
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
	i.extras.setOwners(leases)
	if err := c.End(leases); err != nil {
		return nil, err
	}
	if show.End(); uint64(longest) > settings.GetMaxValueBytes() {
		i.note("the longest value has %d bytes, but new values are limited to %d: run keyval settings max_value_bytes=%d to allow rewriting it", longest, settings.GetMaxValueBytes(), longest)
	}
	// The cluster compares only the compressed upload with its quota.
	if quota := settings.GetQuotaBytes(); quota != 0 && c.Size() > quota {
		i.note("warning: the data has %d bytes, but quota_bytes is %d: raise it with keyval settings, or new keys will be refused", c.Size(), quota)
	}
	if err := i.checkSettings(ctx, current); err != nil {
		return nil, err
	}
	return leases, i.checkEmpty(ctx) // a client may have started writing meanwhile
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
		i.note("etcd has had %s since it was read: stop writing to it, then import again", counted(int(since), "write"))
	}
	return nil
}

// mergeKeys adds etcd's keys to the cluster's existing keys.
func (i *etcdImport) mergeKeys(ctx context.Context, from etcdsource.Contents) error {
	show := cmdline.NewProgress(i.stderr, "importing", from.Keys(), "keys")
	defer show.End()
	to := batch{to: i.Client, limit: batchKeys}
	done, leased := uint64(0), uint64(0)
	for kv, err := range from.All(ctx) {
		if err == nil && kv.Lease != 0 {
			leased++
		} else if err == nil {
			err = to.add(ctx, client.OpPut(kv.Key, kv.Value))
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
	return i.imported(to.stored, leased, false)
}

// counted formats n with the singular or plural of noun.
func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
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
	for _, n := range []uint64{uint64(len(kv.Value)), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease} {
		d.buf = binary.AppendUvarint(d.buf, n)
	}
	d.buf = append(d.buf, kv.Key...)
	_, _ = d.sum.Write(d.buf) // never fails
	_, _ = d.sum.Write(kv.Value)
}

func (d *digest) equals(other *digest) bool {
	return d.keys == other.keys && d.sum.Sum64() == other.sum.Sum64()
}

// stored converts a key from its API form to its state machine form.
func stored(kv api.KeyValue) fsm.KeyValue {
	lease, _ := strconv.ParseUint(kv.Lease, 10, 64) // 0 for none
	return fsm.KeyValue{
		Key: kv.Key, Value: kv.Value, CreateRevision: kv.CreateRevision, ModRevision: kv.ModRevision, Version: kv.Version, Lease: lease,
	}
}

// preview prints how the cluster would change. Both sides list their keys in the same order, so it
// needs no buffer.
func (i *etcdImport) preview(ctx context.Context, from etcdsource.Contents) error {
	show := cmdline.NewProgress(i.stderr, "comparing", from.Keys(), "keys")
	defer show.End()
	next, stop := iter.Pull2(i.listed(ctx))
	defer stop()
	here, err, more := next()
	var read, added, change, unchanged, others uint64
	for kv, failed := range from.All(ctx) {
		if failed != nil {
			return failed
		}
		for more && err == nil && here.Key < kv.Key {
			others++
			here, err, more = next()
		}
		if err != nil {
			return err
		}
		switch {
		case i.merge && kv.Lease != 0:
			// A merge skips it. If the cluster has this key, it counts among the others.
		case !more || here.Key != kv.Key:
			added++
		default:
			losesLease := i.merge && here.Lease != ""
			if bytes.Equal(here.Value, kv.Value) && !losesLease {
				unchanged++
			} else {
				change++
			}
			here, err, more = next()
		}
		read++
		show.Update(read)
	}
	for ; more && err == nil; here, err, more = next() {
		others++
	}
	if err != nil {
		return err
	}
	if show.End(); i.merge {
		c := keyChanges{added, change, 0, unchanged + others}
		return i.result(c.fields(), fmt.Sprintf("would add %s, change %d and keep %d; nothing was changed", keyCount(added), change, c.same))
	}
	if existing := change + unchanged + others; existing > 0 && !i.replace {
		i.note("the cluster has %s, so this import needs -replace", keyCount(existing))
	}
	return i.printDryRun(keyChanges{added, change, others, unchanged})
}

// listed iterates over the cluster's keys.
func (i *etcdImport) listed(ctx context.Context) iter.Seq2[api.KeyValue, error] {
	return func(yield func(api.KeyValue, error) bool) {
		for page, err := range i.List(ctx, client.Prefix(""), client.Linearizable(), client.PageSize(pageSize)) {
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

// importAccess adds etcd's users and roles to the cluster. It leaves existing ones unchanged, since
// an administrator may have given them different permissions.
func (i *etcdImport) importAccess(ctx context.Context) error {
	there, err := i.source.Access(ctx)
	if errors.Is(err, etcdsource.ErrDenied) {
		i.note("skipped etcd's users and roles: only its root user can read them")
		return nil
	}
	if err != nil {
		return fmt.Errorf("the keys were imported, but etcd's users could not be read: %w", err)
	}
	if len(there.Users)+len(there.Roles) == 0 {
		return nil
	}
	i.completeAccess(&there)
	roles, users, err := i.present(ctx)
	if rules := i.extras.rules; err == nil && rules != nil { // they came with the keys
		err = i.line(fmt.Sprintf("imported %s, %s and %s", counted(len(there.Users), "user"), counted(len(there.Roles), "role"), counted(len(rules.Tokens()), "token")))
	} else if err == nil {
		err = i.addAccess(ctx, there, roles, users)
	}
	if err != nil {
		return fmt.Errorf("the keys were imported, but not all of etcd's users: %w", err)
	}
	if here, err := i.Access(ctx); there.Enforced && err == nil && !here.Enforced {
		i.note("etcd requires authentication, but this cluster does not: any client can do anything until you run keyval access enable")
	}
	return nil
}

// present returns the cluster's roles and users by name.
func (i *etcdImport) present(ctx context.Context) (roles map[string]api.Role, users map[string]api.User, err error) {
	roles, users = map[string]api.Role{}, map[string]api.User{}
	allRoles, err := i.Roles(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, r := range allRoles {
		roles[r.Name] = r
	}
	allUsers, err := i.Users(ctx)
	for _, u := range allUsers {
		users[u.Name] = u
	}
	return roles, users, err
}

// accessReport is the outcome of importing etcd's users and roles.
type accessReport struct {
	roles, users, passwords int      // how many were added
	other, without, invalid []string // differ from etcd, have no password, or have invalid names
	refusal                 string   // why the last invalid name was rejected
}

// refused records err and returns true if err rejects a name. The cluster has the last word: it
// rejects colons while a member runs an older release.
func (r *accessReport) refused(what, name string, err error) bool {
	var problem *client.Error
	switch {
	case errors.Is(err, access.ErrName):
		r.refusal = access.ErrName.Error()
	case errors.As(err, &problem) && problem.Code == "invalid_name":
		r.refusal = strings.TrimSuffix(problem.Detail, "; nothing was changed")
	default:
		return false
	}
	r.invalid = append(r.invalid, fmt.Sprintf("%s %q", what, name))
	return true
}

func (i *etcdImport) addAccess(ctx context.Context, there etcdsource.Access, roles map[string]api.Role, users map[string]api.User) error {
	var report accessReport
	left := map[string]bool{} // roles that were not imported
	for _, r := range there.Roles {
		err := i.addRole(ctx, r, roles, &report)
		if left[r.Name] = report.refused("role", r.Name, err); err != nil && !left[r.Name] {
			return fmt.Errorf("role %s: %w", r.Name, err)
		}
	}
	for _, u := range there.Users {
		u.Roles = slices.DeleteFunc(u.Roles, func(name string) bool { return left[name] })
		if err := i.addUser(ctx, u, users, &report); err != nil && !report.refused("user", u.Name, err) {
			return fmt.Errorf("user %s: %w", u.Name, err)
		}
	}
	return i.reportAccess(&report)
}

func (i *etcdImport) addRole(ctx context.Context, r api.Role, present map[string]api.Role, report *accessReport) error {
	slices.SortFunc(r.Permissions, func(a, b api.Permission) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	if here, found := present[r.Name]; found {
		if !reflect.DeepEqual(here.Permissions, r.Permissions) {
			report.other = append(report.other, "role "+r.Name)
		}
		return nil
	}
	if err := access.CheckName(r.Name); err != nil {
		return err
	}
	if err := i.AddRole(ctx, r); err != nil {
		return err
	}
	report.roles++
	return nil
}

func (i *etcdImport) addUser(ctx context.Context, u etcdsource.User, present map[string]api.User, report *accessReport) error {
	slices.Sort(u.Roles)
	if here, found := present[u.Name]; found {
		if !slices.Equal(here.Roles, u.Roles) {
			report.other = append(report.other, "user "+u.Name)
		}
		if here.HasPassword || u.Hash == "" {
			return nil
		}
		report.passwords++ // the user was imported earlier from a running etcd
		return i.SetPassword(ctx, u.Name, api.Password{PasswordHash: u.Hash})
	}
	if err := access.CheckName(u.Name); err != nil {
		return err
	}
	if err := i.AddUser(ctx, api.NewUser{Name: u.Name, Roles: u.Roles, PasswordHash: u.Hash}); err != nil {
		return err
	}
	report.users++
	if u.Hash == "" && !u.NoPassword {
		report.without = append(report.without, u.Name)
	}
	return nil
}

func (i *etcdImport) reportAccess(r *accessReport) error {
	if len(r.other) > 0 {
		i.note("kept these existing users and roles, whose permissions differ from those in etcd: %s", strings.Join(r.other, ", "))
	}
	if len(r.without) > 0 {
		i.note("these users have no password, since only a snapshot file contains passwords: %s. Set one with keyval user passwd NAME", strings.Join(r.without, ", "))
	}
	if len(r.invalid) > 0 {
		i.note("skipped %s. Rename them in etcd, or create them here under other names (%s)", strings.Join(r.invalid, ", "), r.refusal)
	}
	if r.users+r.roles+r.passwords == 0 {
		return nil
	}
	text := fmt.Sprintf("imported %s and %s", counted(r.users, "user"), counted(r.roles, "role"))
	if r.passwords > 0 {
		text += fmt.Sprintf(", and %s for users who had none", counted(r.passwords, "password"))
	}
	return i.line(text)
}
