package transfer

import (
	"context"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/replace"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsource"
	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// ownExtras is what an import takes from a snapshot that keyval wrote, beyond etcd's own data.
type ownExtras struct {
	*etcddata.Extras // nil for any other source
	// settings is nil unless the import replaces the cluster's data with all of the snapshot.
	settings *pb.Settings
	// quotas are empty if settings is nil.
	quotas []*pb.Quota
	// rules replace those of a cluster that has no users or roles. That alone preserves tokens.
	rules *access.Rules
}

// readExtras decides which of the source's extras the import takes.
func (i *etcdImport) readExtras(ctx context.Context) (err error) {
	source, has := i.source.(interface {
		Extras() (*etcddata.Extras, error)
	})
	if !has {
		return nil
	}
	e := &i.extras
	if e.Extras, err = source.Extras(); e.Extras == nil || i.merge {
		return err
	}
	if i.prefix != "" {
		return nil
	}
	e.settings, e.quotas = e.Settings, e.Quotas
	if err := i.noteOwnLimits(ctx); err != nil {
		return err
	}
	if err := replace.NoteRevivedCA(ctx, i.Session, "snapshot", ""); err != nil {
		return err
	}
	if e.Access == nil || len(e.Access.Users)+len(e.Access.Roles) == 0 || i.declinesAccess() {
		return nil
	}
	now, err := i.AccessRules(ctx)
	if err != nil || len(now.Users) > 0 || len(now.Roles) > 1 { // the role root always exists
		return nil //nolint:nilerr // importAccess adds to them, or reports the error
	}
	e.rules, err = access.Load(*e.Access, e.LastID)
	return err
}

// noteOwnLimits names the settings and quotas that those of the snapshot replace.
func (i *etcdImport) noteOwnLimits(ctx context.Context) error {
	limits, err := replace.ReadLimits(ctx, i.Session)
	if err != nil {
		return err
	}
	own := fsm.Description{Settings: i.extras.settings}
	for _, q := range i.extras.quotas {
		own.Quotas = append(own.Quotas, fsm.Quota{Prefix: string(q.GetPrefix()), MaxBytes: int64(q.GetMaxBytes()), MaxKeys: int64(q.GetMaxKeys())})
	}
	replace.NoteLimitChanges(i.Session, limits, limits.After(own, false), "import")
	return nil
}

// over returns the cluster's settings with those of the snapshot. It leaves out those that the cluster
// lacks, because a member's release could not read the backup.
func (e *ownExtras) over(cluster *pb.Settings) *pb.Settings {
	both := proto.CloneOf(cluster)
	for f, value := range e.settings.ProtoReflect().Range {
		if cluster.ProtoReflect().Has(f) {
			both.ProtoReflect().Set(f, value)
		}
	}
	return both
}

// compose starts the backup that the import restores.
func (e *ownExtras) compose(to io.Writer, revision uint64, settings *pb.Settings) (*fsm.Composer, error) {
	if e.Extras == nil {
		return fsm.Compose(to, revision, settings)
	}
	// The cluster that wrote the snapshot has handed out later revisions as fencing tokens. Its id is
	// unknown, but any other than this cluster's makes the restore skip them.
	o := fsm.Origin{ClusterID: "etcd-snapshot", Revision: revision, Settings: settings, Quotas: e.quotas, LastID: e.LastID}
	if e.rules != nil {
		o.Access = e.rules.Records()
	}
	return fsm.ComposeRebuild(to, o)
}

// setOwners gives leases their owners, if the users keep their ids.
func (e *ownExtras) setOwners(leases []fsm.Lease) {
	if e.rules == nil {
		return
	}
	for at, l := range leases {
		leases[at].Owner = e.Leases[l.ID].Owner
	}
}

// completeAccess adds the rights to roles that are about to be imported one by one, and says what is
// lost on the way.
func (i *etcdImport) completeAccess(a *etcdsource.Access) {
	e := &i.extras
	switch {
	case e.Extras == nil || e.rules != nil:
		return
	case e.Access == nil:
		i.Note("skipped keyval's administrative permissions and tokens, because etcd has changed users or roles since keyval wrote them")
		return
	case len(e.Access.Tokens) > 0:
		i.Note("skipped %s: only a complete import into a cluster without users and roles keeps them", session.Counted(len(e.Access.Tokens), "token"))
	}
	for at, r := range a.Roles {
		if own := slices.IndexFunc(e.Access.Roles, func(own *pb.Role) bool { return own.GetName() == r.Name }); own >= 0 {
			for _, right := range e.Access.Roles[own].GetRights() {
				a.Roles[at].Rights = append(a.Roles[at].Rights, access.NameOf(right))
			}
		}
	}
	for at, u := range a.Users {
		a.Users[at].NoPassword = u.Hash == ""
	}
}
