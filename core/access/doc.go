// Package access implements role-based access control: the replicated users, roles and tokens of a
// cluster. Like the state machine that holds them, it uses no clock and no network.
//
// The model is etcd's. A user has roles. A role has permissions to read or write ranges of keys,
// and rights for operations that are not about keys. The role root may do everything. Nothing is
// enforced until access control is enabled, which requires a user with the role root; from then on
// there always is one.
//
// [RequirementOf] has the one table of who may make which call, for keyval's API and for etcd's.
//
// Commands identify users by id, and ids are never reused: a user who is deleted and recreated does
// not inherit the old leases or sessions.
package access
