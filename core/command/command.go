package command

import (
	"time"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Put returns a mutation that sets key to value.
func Put(key, value []byte) *pb.Mutation {
	if value == nil {
		value = []byte{}
	}
	return &pb.Mutation{Key: key, Action: &pb.Mutation_Put{Put: value}}
}

// Delete returns a mutation that removes key.
func Delete(key []byte) *pb.Mutation {
	return &pb.Mutation{Key: key, Action: &pb.Mutation_Delete{Delete: &pb.Delete{}}}
}

// PutLeased returns a mutation that sets key to value, and attaches it to a lease.
func PutLeased(key, value []byte, lease uint64) *pb.Mutation {
	m := Put(key, value)
	m.Lease = lease
	return m
}

// DeleteRange returns a mutation that removes the keys in [from, to). from may be empty, and an
// empty to means no upper bound.
func DeleteRange(from, to []byte) *pb.Mutation {
	return &pb.Mutation{Key: from, Action: &pb.Mutation_DeleteRange{DeleteRange: &pb.DeleteRange{To: to}}}
}

// Write returns a command that applies mutations atomically, at one revision.
func Write(mutations ...*pb.Mutation) *pb.Command {
	return &pb.Command{Op: &pb.Command_Write{Write: &pb.Write{Mutations: mutations}}}
}

// Noop returns a command that changes nothing.
func Noop() *pb.Command {
	return &pb.Command{Op: &pb.Command_Noop{Noop: &pb.Noop{}}}
}

// InitCluster returns a command that names the cluster.
func InitCluster(id string) *pb.Command {
	return &pb.Command{Op: &pb.Command_InitCluster{InitCluster: &pb.InitCluster{ClusterId: id}}}
}

// SetMember returns a command that records m.
func SetMember(m *pb.Member) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetMember{SetMember: &pb.SetMember{Member: m}}}
}

// RemoveMember returns a command that forgets the member id, if it still has that incarnation; 0
// matches any. With tombstone, the incarnation cannot return.
func RemoveMember(id string, incarnation uint64, tombstone bool) *pb.Command {
	return &pb.Command{Op: &pb.Command_RemoveMember{RemoveMember: &pb.RemoveMember{
		Id: id, Incarnation: incarnation, Tombstone: tombstone,
	}}}
}

// AnnounceMember returns a command that records a member that has yet to join.
func AnnounceMember(a *pb.Announcement) *pb.Command {
	return &pb.Command{Op: &pb.Command_AnnounceMember{AnnounceMember: a}}
}

// WithdrawMember returns a command that deletes the announcement with the given id.
func WithdrawMember(etcdID uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_WithdrawMember{WithdrawMember: &pb.WithdrawMember{EtcdId: etcdID}}}
}

// SetMinVersion returns a command that raises the cluster's command version.
func SetMinVersion(v uint32) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetMinVersion{SetMinVersion: &pb.SetMinVersion{Version: v}}}
}

// Configure returns a command that changes the settings that are present in s.
func Configure(s *pb.Settings) *pb.Command {
	return &pb.Command{Op: &pb.Command_Configure{Configure: &pb.Configure{Settings: s}}}
}

// ConfigureDefaults is [Configure] for the settings that still have their defaults, and were never
// set explicitly. A cluster below version 5 changes all that are present.
func ConfigureDefaults(s *pb.Settings) *pb.Command {
	return &pb.Command{Op: &pb.Command_Configure{Configure: &pb.Configure{Settings: s, AsDefaults: true}}}
}

// GrantLease returns a command that creates a lease. The result holds its id.
func GrantLease(ttl time.Duration) *pb.Command {
	return &pb.Command{Op: &pb.Command_GrantLease{GrantLease: &pb.GrantLease{TtlMs: uint64(max(0, ttl.Milliseconds()))}}}
}

// GrantLeaseWithID returns a command that creates a lease with an id chosen by the client.
func GrantLeaseWithID(id uint64, ttl time.Duration) *pb.Command {
	c := GrantLease(ttl)
	c.GetGrantLease().Id = id
	return c
}

// KeepLease returns a command that renews a lease.
func KeepLease(id uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_KeepLease{KeepLease: &pb.KeepLease{Id: id}}}
}

// RevokeLease returns a command that ends a lease and deletes its keys. With a generation other
// than 0, it does so only if the lease was not renewed since.
func RevokeLease(id, generation uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_RevokeLease{RevokeLease: &pb.RevokeLease{Id: id, Generation: generation}}}
}

// AgeLeases returns a command that counts time against the leases that the leader of term has
// inherited, and that have not been renewed since. It changes nothing in an entry of another term.
func AgeLeases(term uint64, elapsed time.Duration) *pb.Command {
	return &pb.Command{Op: &pb.Command_AgeLeases{AgeLeases: &pb.AgeLeases{Term: term, ElapsedMs: uint64(max(0, elapsed.Milliseconds()))}}}
}

// OpenSession returns a command that creates a session. The result holds its id.
func OpenSession() *pb.Command {
	return &pb.Command{Op: &pb.Command_OpenSession{OpenSession: &pb.OpenSession{}}}
}

// CloseSession returns a command that closes a session.
func CloseSession(id uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_CloseSession{CloseSession: &pb.CloseSession{Id: id}}}
}

// InSession marks c as the numbered request of a session, and returns c. It is applied once,
// however often it is proposed. Requests are numbered from 1 and may arrive in any order.
// acknowledged means that the client has the answers to all requests up to that number.
func InSession(c *pb.Command, session, request, acknowledged uint64) *pb.Command {
	c.SessionId, c.RequestId, c.Acknowledged = session, request, acknowledged
	return c
}

// WithKey gives c an idempotency key, and returns c. While the key is remembered, another command
// with the same key gets the original answer, or is rejected if its fingerprint, a hash of the
// client's request, differs.
func WithKey(c *pb.Command, key []byte, fingerprint uint64) *pb.Command {
	c.IdempotencyKey, c.Fingerprint = key, fingerprint
	return c
}

// SentAfter records in c, which has an idempotency key, how many keyed requests had been answered
// when it was first sent, and returns c. The command is then rejected if it may already have been
// applied and its answer forgotten. Without SentAfter, it would be applied again.
func SentAfter(c *pb.Command, answered uint64) *pb.Command {
	c.EarliestAnswer = answered + 1
	return c
}

// WithMessage gives c a message, which the history shows with its changes, and returns c. The
// message must be UTF-8.
func WithMessage(c *pb.Command, message string) *pb.Command {
	c.Message = message
	return c
}

// Revert returns a command that gives keys the values that they had at an earlier revision.
func Revert(r *pb.Revert) *pb.Command {
	return &pb.Command{Op: &pb.Command_Revert{Revert: r}}
}

// Purge returns a command that removes the earlier versions of the keys in [from, to). An empty to
// means no upper bound.
func Purge(from, to []byte) *pb.Command {
	return &pb.Command{Op: &pb.Command_Purge{Purge: &pb.Purge{From: from, To: to}}}
}

// ReportArchive records what an archive holds, or that it was verified.
func ReportArchive(a *pb.Archive) *pb.Command {
	return &pb.Command{Op: &pb.Command_ReportArchive{ReportArchive: a}}
}

// ForgetArchive deletes the record of an archive.
func ForgetArchive(name string) *pb.Command {
	return &pb.Command{Op: &pb.Command_ForgetArchive{ForgetArchive: &pb.ForgetArchive{Name: name}}}
}

// SetQuota limits the size and the number of the keys that begin with prefix. A limit of 0 is none,
// and without any limit it removes the quota. It requires version 9.
func SetQuota(prefix []byte, maxBytes, maxKeys uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetQuota{SetQuota: &pb.Quota{Prefix: prefix, MaxBytes: maxBytes, MaxKeys: maxKeys}}}
}

// StageBackup returns a command that stages a part of a backup. Parts must come in order, and
// offset 0 discards the parts staged before. id identifies the restore.
func StageBackup(id, offset uint64, part []byte) *pb.Command {
	return &pb.Command{Op: &pb.Command_StageBackup{StageBackup: &pb.StageBackup{Id: id, Offset: offset, Part: part}}}
}

// RestoreBackup returns a command that replaces all keys, leases and settings with those of the
// staged backup of the given size. If access is set, it also replaces users, roles and tokens.
func RestoreBackup(id, size uint64, access bool) *pb.Command {
	return &pb.Command{Op: &pb.Command_RestoreBackup{RestoreBackup: &pb.RestoreBackup{Id: id, Size: size, Access: access}}}
}

// EncryptionGoal returns a command that sets the cluster's target encryption state.
func EncryptionGoal(goal pb.Encryption) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetEncryption{SetEncryption: &pb.SetEncryption{
		Change: &pb.SetEncryption_Goal{Goal: goal},
	}}}
}

// EncryptionStep returns a command that moves the cluster's encryption to an adjacent step, once
// all members have carried out the previous one. For the step at which nodes get certificates,
// authority is the fingerprint of the CA that signs them.
func EncryptionStep(step pb.Encryption, authority string) *pb.Command {
	return &pb.Command{Op: &pb.Command_SetEncryption{SetEncryption: &pb.SetEncryption{
		Change: &pb.SetEncryption_Step{Step: step}, Authority: authority,
	}}}
}
