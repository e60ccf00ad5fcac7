// Package etcddata describes the data and the members of an etcd. Package etcdsource reads them. A node needs
// these types even in a program that links neither that package nor gRPC.
package etcddata

import (
	"context"
	"errors"
	"iter"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

var (
	// ErrDenied means that etcd denied permission to read.
	ErrDenied = errors.New("etcd denies access")
	// ErrDownload means that a snapshot could not be saved.
	ErrDownload = errors.New("cannot save a snapshot")
)

// A Dir is the data of one member.
type Dir struct {
	Info
	Reader
}

// Info is what a member's data says about the member and its cluster.
type Info struct {
	Cluster     uint64
	Self        Member
	Others      []Member // ascending by id
	Term, Index uint64   // of the newest entry

	// StorageVersion is the release that wrote the data, such as 3.6.0, or "" before 3.6.
	StorageVersion string

	Committed Checkpoint // the newest
	// AccessRevision counts the changes of users and roles.
	AccessRevision uint64

	Extras *Extras // nil unless the data descends from a snapshot that keyval wrote
}

// Reader reads a member's keys, leases and users. The methods are those of etcdsource.Dir.
type Reader interface {
	Revision() uint64
	Revisions() uint64
	Keys() uint64
	All(ctx context.Context) iter.Seq2[fsm.KeyValue, error]
	Leases(ctx context.Context) ([]fsm.Lease, error)
	Rules(ctx context.Context) (_ access.Records, lastID uint64, _ error)
	Compose(ctx context.Context, to *fsm.Composer) error
	Contradicts(c Checkpoint) bool
	Close() error
}

// Running is an etcd that runs. The methods are those of etcdsource.Config.
type Running interface {
	Survey(ctx context.Context) ([]Status, error)
	Download(ctx context.Context, members []Status, dir string) (*Dir, error)
}

// A Member is a member of an etcd cluster.
type Member struct {
	ID       uint64   `json:"id"`
	Name     string   `json:"name"` // empty if it has never started
	PeerURLs []string `json:"peerURLs"`
	Learner  bool     `json:"isLearner"`
}

// A Status is what a member of a running etcd says about itself.
type Status struct {
	Member
	Err error // why it did not answer; the other fields are then zero

	Version     string
	Term, Index uint64 // its term, and its newest committed entry
	// Hash covers the member's history from the revision Compacted to one that all members have.
	// HashErr is why it is unknown.
	Hash      uint32
	Compacted int64
	HashErr   error

	Revision     int64
	SnapshotSize uint64 // about how many bytes a download writes
}

// A Checkpoint describes the state after an entry of etcd's log that is known to be committed. Every
// member that has the entry must have had the same state.
type Checkpoint struct {
	Index    uint64
	Revision uint64
	Checksum uint64 // of the keys
	// These are 0 if they are unknown.
	Leases uint64 // a checksum
	Access uint64 // see [Dir.AccessRevision]; passwords cannot be compared, since each member of 3.4 salts its own
}

// Extras is what a snapshot that keyval wrote holds beyond etcd's own data.
type Extras struct {
	// Settings has the settings that were set, and omits those that had their defaults.
	Settings *commandpb.Settings
	Quotas   []*commandpb.Quota
	// LastID is the highest id that was assigned to a user, token, lease or session.
	LastID uint64
	// Access has the users, roles and tokens, with their ids, rights and hashes. It is nil if etcd
	// has since changed a user or a role, because it might revive access that was revoked there.
	Access *access.Records
	// Leases has the exact TTLs and the owners, by id, of the leases that have an owner or a TTL with
	// a fraction of a second. It omits those that have ended in etcd, and the owners if Access is nil.
	Leases map[uint64]fsm.Lease
}
