package command

import (
	"time"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Put is a mutation that sets key to value.
func Put(key, value []byte) *pb.Mutation {
	if value == nil {
		value = []byte{}
	}
	return &pb.Mutation{Key: key, Action: &pb.Mutation_Put{Put: value}}
}

// Delete is a mutation that removes key.
func Delete(key []byte) *pb.Mutation {
	return &pb.Mutation{Key: key, Action: &pb.Mutation_Delete{Delete: &pb.Delete{}}}
}

// PutLeased is a mutation that sets key to value, and attaches it to a lease.
func PutLeased(key, value []byte, lease uint64) *pb.Mutation {
	m := Put(key, value)
	m.Lease = lease
	return m
}

// DeleteRange is a mutation that removes the keys from one, which may be empty,
// to below another; an empty one means all that follow.
func DeleteRange(from, to []byte) *pb.Mutation {
	return &pb.Mutation{Key: from, Action: &pb.Mutation_DeleteRange{DeleteRange: &pb.DeleteRange{To: to}}}
}

// Write is a command that applies mutations atomically, at one revision.
func Write(mutations ...*pb.Mutation) *pb.Command {
	return &pb.Command{Op: &pb.Command_Write{Write: &pb.Write{Mutations: mutations}}}
}

// Noop is a command that changes nothing.
func Noop() *pb.Command {
	return &pb.Command{Op: &pb.Command_Noop{Noop: &pb.Noop{}}}
}

// InitCluster is a command that names the cluster.
func InitCluster(id string) *pb.Command {
	return &pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: id}}}
}

// SetMember is a command that records m.
func SetMember(m *pb.Member) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetMember{SetMember: &pb.SetMember{Member: m}}}
}

// RemoveMember is a command that forgets the member id, if it still has that
// incarnation; 0 matches any. With tombstone, the incarnation cannot return.
func RemoveMember(id string, incarnation uint64, tombstone bool) *pb.Command {
	return &pb.Command{Op: &pb.Command_RemoveMember{RemoveMember: &pb.RemoveMember{
		Id: id, Incarnation: incarnation, Tombstone: tombstone,
	}}}
}

// SetMinVersion is a command that raises the cluster's command version.
func SetMinVersion(v uint32) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetMinVersion{SetMinVersion: &pb.SetMinVersion{Version: v}}}
}

// Configure is a command that changes the settings that are present in s.
func Configure(s *pb.Settings) *pb.Command {
	return &pb.Command{Op: &pb.Command_Configure{Configure: &pb.Configure{Settings: s}}}
}

// ConfigureDefaults is [Configure] for the settings that still have their defaults, and were never
// set explicitly. A cluster below version 5 changes all that are present.
func ConfigureDefaults(s *pb.Settings) *pb.Command {
	return &pb.Command{Op: &pb.Command_Configure{Configure: &pb.Configure{Settings: s, AsDefaults: true}}}
}

// GrantLease is a command that makes a lease. The result has its id.
func GrantLease(ttl time.Duration) *pb.Command {
	return &pb.Command{Op: &pb.Command_GrantLease{GrantLease: &pb.GrantLease{TtlMs: uint64(max(0, ttl.Milliseconds()))}}}
}

// GrantLeaseCalled is a command that makes a lease with an id of the client's choice.
func GrantLeaseCalled(id uint64, ttl time.Duration) *pb.Command {
	c := GrantLease(ttl)
	c.GetGrantLease().Id = id
	return c
}

// KeepLease is a command that renews a lease.
func KeepLease(id uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_KeepLease{KeepLease: &pb.KeepLease{Id: id}}}
}

// RevokeLease is a command that ends a lease and deletes its keys. With a
// generation other than 0, it does so only if the lease was not renewed since.
func RevokeLease(id, generation uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_RevokeLease{RevokeLease: &pb.RevokeLease{Id: id, Generation: generation}}}
}

// OpenSession is a command that makes a session. The result has its id.
func OpenSession() *pb.Command {
	return &pb.Command{Op: &pb.Command_OpenSession{OpenSession: &pb.OpenSession{}}}
}

// CloseSession is a command that forgets a session.
func CloseSession(id uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_CloseSession{CloseSession: &pb.CloseSession{Id: id}}}
}

// InSession makes c the request of that number in a session, and returns it. It
// is applied once, however often it is proposed. Requests count from 1, in any
// order; acknowledged says that the client has the answers to all up to that
// one.
func InSession(c *pb.Command, session, request, acknowledged uint64) *pb.Command {
	c.SessionId, c.RequestId, c.Acknowledged = session, request, acknowledged
	return c
}

// WithKey gives c an idempotency key, and returns it. As long as the key is
// remembered, another command with it is answered as the first was, and refused
// if its fingerprint, a hash of what the client asked for, differs.
func WithKey(c *pb.Command, key []byte, fingerprint uint64) *pb.Command {
	c.IdempotencyKey, c.Fingerprint = key, fingerprint
	return c
}

// SentAfter says of c, which has an idempotency key, how many requests with a key had
// been answered when it was first sent, and returns it. It is then refused if it may
// have been applied and the answer is forgotten. Without this, it is applied again.
func SentAfter(c *pb.Command, answered uint64) *pb.Command {
	c.EarliestAnswer = answered + 1
	return c
}

// StageBackup is a command that keeps a part of a backup. Parts come in their order; one at 0
// drops what was kept before. Id tells one restoration from another.
func StageBackup(id, offset uint64, part []byte) *pb.Command {
	return &pb.Command{Op: &pb.Command_StageBackup{StageBackup: &pb.StageBackup{Id: id, Offset: offset, Part: part}}}
}

// RestoreBackup is a command that replaces all keys, leases and settings by those of a backup
// of that size, which was kept; with access, users, roles and tokens, too.
func RestoreBackup(id, size uint64, access bool) *pb.Command {
	return &pb.Command{Op: &pb.Command_RestoreBackup{RestoreBackup: &pb.RestoreBackup{Id: id, Size: size, Access: access}}}
}

// EncryptionGoal is a command that says where the cluster's encryption is to go.
func EncryptionGoal(goal pb.Encryption) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetEncryption{SetEncryption: &pb.SetEncryption{
		Change: &pb.SetEncryption_Goal{Goal: goal},
	}}}
}

// EncryptionStep is a command that takes the cluster's encryption to a neighbouring step, once
// all members have carried out the one before. Where that is the one at which nodes get
// certificates, authority is the fingerprint of who signs them.
func EncryptionStep(step pb.Encryption, authority string) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetEncryption{SetEncryption: &pb.SetEncryption{
		Change: &pb.SetEncryption_Step{Step: step}, Authority: authority,
	}}}
}
