package etcdsnap

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// The buckets and keys of etcd's database that this package uses.
const (
	bucketAuth   = "auth"
	bucketLeases = "lease"

	keyAuthEnabled  = "authEnabled"
	keyAuthRevision = "authRevision"
)

// The bucket keyval holds what etcd has no place for. etcd keeps it, but never updates it.
const (
	bucketKeyval = "keyval"

	keyHeader = "header" // a snapshotpb.Header with settings, quotas, last_id and access_changes
	keyOthers = "others" // a snapshotpb.Others with leases, roles, users and tokens
)

// ReadExtras reads the extras of an etcd database. It returns nil if the database does not descend
// from a snapshot that keyval wrote. The result stays valid after tx ends.
func ReadExtras(tx *bbolt.Tx) (*etcddata.Extras, error) {
	if tx.Bucket([]byte(bucketKeyval)) == nil {
		return nil, nil //nolint:nilnil // most databases have none
	}
	var header snapshotpb.Header
	var others snapshotpb.Others
	if err := cmp.Or(readMessage(tx, keyHeader, &header), readMessage(tx, keyOthers, &others)); err != nil {
		return nil, fmt.Errorf("bucket %s: %w", bucketKeyval, err)
	}
	e := &etcddata.Extras{Settings: header.GetSettings(), Quotas: header.GetQuotas(), LastID: header.GetLastId(), Leases: map[uint64]fsm.Lease{}}
	if bytes.Equal(get(tx, bucketAuth, keyAuthRevision), authRevision(header.GetAccessChanges())) {
		e.Access = &access.Records{
			Enforced: bytes.Equal(get(tx, bucketAuth, keyAuthEnabled), []byte{1}), // enabling it takes no revision
			Changes:  header.GetAccessChanges(),
			Roles:    others.GetRoles(), Users: others.GetUsers(), Tokens: others.GetTokens(),
		}
	}
	for _, l := range others.GetLeases() {
		exact := fsm.Lease{ID: l.GetId(), TTL: time.Duration(l.GetTtlMs()) * time.Millisecond}
		if e.Access != nil {
			exact.Owner = l.GetOwner()
		}
		var now leasepb.Lease
		if proto.Unmarshal(get(tx, bucketLeases, string(bigEndian(exact.ID))), &now) == nil && now.GetTTL() == seconds(exact.TTL) {
			e.Leases[exact.ID] = exact
		}
	}
	return e, nil
}

func readMessage(tx *bbolt.Tx, key string, m proto.Message) error {
	if err := proto.Unmarshal(get(tx, bucketKeyval, key), m); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	if command.HasUnknown(m) {
		return errors.New("it was written by a newer release of keyval: use that release")
	}
	return nil
}

// get returns nil if the bucket or the key is missing.
func get(tx *bbolt.Tx, bucket, key string) []byte {
	b := tx.Bucket([]byte(bucket))
	if b == nil {
		return nil
	}
	return b.Get([]byte(key))
}

// authRevision returns etcd's encoded revision of users and roles after a number of changes.
func authRevision(changes uint64) []byte { return bigEndian(changes + 1) }

func bigEndian(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// seconds rounds a TTL up, so that a lease does not expire earlier in etcd.
func seconds(ttl time.Duration) int64 { return int64((ttl + time.Second - 1) / time.Second) }
