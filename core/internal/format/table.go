package format

// A row names the fields of a message, or the values of an enum, that a version has added.
type row struct {
	version uint32
	older   policy
	parent  string
	names   string
}

// A policy says what an older version does with a message that has a field.
type policy bool

const (
	refuse policy = false
	// Only for a field without which the message is what older releases write for the same request.
	omit policy = true
)

// entryRows covers command.proto, except for the settings, which package setting declares. The rows of
// a released version are permanent.
var entryRows = []row{
	{1, refuse, "Entry", "commands"},
	{1, refuse, "Command", "session_id request_id acknowledged idempotency_key fingerprint noop write init_cluster set_member"},
	{1, refuse, "Command", "remove_member set_min_version txn grant_lease keep_lease revoke_lease open_session close_session configure"},
	{1, refuse, "Write", "mutations"},
	{1, refuse, "Mutation", "key put delete delete_range lease"},
	{1, refuse, "DeleteRange", "to"},
	{1, refuse, "Txn", "compare success failure"},
	{1, refuse, "Compare.Relation", "RELATION_UNSPECIFIED RELATION_EQUAL RELATION_NOT_EQUAL RELATION_LESS RELATION_GREATER"},
	{1, refuse, "Compare", "key relation value version create_revision mod_revision exists"},
	{1, refuse, "Operation", "mutation get"},
	{1, refuse, "GrantLease", "ttl_ms"},
	{1, refuse, "KeepLease", "id"},
	{1, refuse, "RevokeLease", "id generation"},
	{1, refuse, "CloseSession", "id"},
	{1, refuse, "Configure", "settings"},
	{1, refuse, "InitCluster", "cluster_id"},
	{1, refuse, "Member", "id raft_addr http_addr incarnation log_store command_version joining transport"},
	{1, refuse, "SetMember", "member"},
	{1, refuse, "RemoveMember", "id incarnation tombstone"},
	{1, refuse, "SetMinVersion", "version"},

	{2, omit, "Command", "earliest_answer"},

	{3, refuse, "Command", "user change_access set_encryption stage_backup restore_backup"},
	{3, refuse, "Member", "encryption_change"},
	{3, refuse, "Encryption", "ENCRYPTION_UNSPECIFIED ENCRYPTION_ACCEPTED ENCRYPTION_SENT ENCRYPTION_REQUIRED"},
	{3, refuse, "SetEncryption", "goal step authority"},
	{3, refuse, "User", "id name password roles"},
	{3, refuse, "Role", "name permissions rights"},
	{3, refuse, "Permission", "from to read write"},
	{3, refuse, "Right", "RIGHT_UNSPECIFIED RIGHT_MEMBERS RIGHT_SETTINGS RIGHT_BACKUP RIGHT_METRICS"},
	{3, refuse, "Token.Kind", "KIND_UNSPECIFIED KIND_PROGRAM KIND_LOGIN KIND_JOIN"},
	{3, refuse, "Token", "id user kind name secret_hash created_ms ends_ms used_ms"},
	{3, refuse, "ChangeAccess", "add_user delete_user set_password grant_role revoke_role add_role delete_role grant revoke add_token"},
	{3, refuse, "ChangeAccess", "revoke_tokens use_token enforce"},
	{3, refuse, "SetPassword", "user password"},
	{3, refuse, "UserRole", "user role"},
	{3, refuse, "RolePermission", "role permission right"},
	{3, refuse, "RevokeTokens", "ids"},
	{3, refuse, "UseToken", "id used_ms"},
	{3, refuse, "Enforce", "on"},
	{3, refuse, "StageBackup", "id offset part"},
	{3, refuse, "RestoreBackup", "id size access"},

	{4, refuse, "Command", "compact"},
	{4, refuse, "Mutation", "keep_value keep_lease previous"},
	{4, refuse, "Compare", "lease all"},
	{4, refuse, "KeysBelow", "to"},
	{4, refuse, "Operation", "scan txn"},
	{4, refuse, "Scan", "from to limit keys_only count_only revision"},
	{4, refuse, "GrantLease", "id"},
	{4, refuse, "Compact", "revision lossless"},
	{4, refuse, "Member", "nonvoting drained"},

	{5, omit, "Txn", "large_answer"},
	{5, omit, "Scan", "refused_after selection"},
	{5, refuse, "Selection.Order", "ORDER_UNSPECIFIED ORDER_VERSION ORDER_CREATE_REVISION ORDER_MOD_REVISION ORDER_VALUE"},
	{5, refuse, "Selection", "mod_from mod_below create_from create_below limit order descending values_dropped"},
	{5, omit, "Configure", "as_defaults"},

	{6, refuse, "Member", "key"},
	{6, refuse, "MemberKey", "authority hash"},

	{7, refuse, "Command", "hold_history"},
	{7, refuse, "HoldHistory", "renew release max_bytes"},

	{8, omit, "Entry", "time_ms"},
	{8, refuse, "Command", "message revert purge"},
	{8, refuse, "Revert", "from to revision expected_revision partial"},
	{8, refuse, "Purge", "from to"},

	{9, refuse, "Command", "announce_member withdraw_member set_quota"},
	{9, refuse, "Revert", "last_revision"},
	{9, refuse, "Quota", "prefix max_bytes max_keys initial_bytes"},
	{9, refuse, "Member", "etcd_id peer_urls client_urls"},
	{9, refuse, "Announcement", "etcd_id peer_urls learner time_ms"},
	{9, refuse, "WithdrawMember", "etcd_id"},
	{9, omit, "User", "etcd_password"},
	{9, omit, "SetPassword", "etcd_password"},

	{10, omit, "Command", "token credential_digest"},
	{10, refuse, "Command", "report_archive forget_archive"},
	{10, omit, "User", "no_password"},
	{10, refuse, "Right", "RIGHT_ARCHIVE"},
	{10, omit, "Token", "password_user"},
	{10, omit, "ChangeAccess", "revoke_derived"},
	{10, omit, "SetPassword", "as_etcd"},
	{10, refuse, "StageBackup", "exact"},
	{10, refuse, "RestoreBackup", "exact"},
	{10, refuse, "Archive", "name started_ms keep_seconds interval_seconds from_ms to_ms last_gap_ms error verified_ms verify_error"},
	{10, refuse, "ForgetArchive", "name"},

	{11, omit, "Archive", "earlier"},
	{11, refuse, "EarlierCluster", "cluster_id revision time_ms kept_revision"},
	{11, refuse, "Command", "tag_origin tag_number tag_term"},
	{11, refuse, "Announcement", "replaces drained"},
	{11, refuse, "Command", "age_leases"},
	{11, refuse, "AgeLeases", "term elapsed_ms"},

	{12, refuse, "Revert", "change"},
	{12, refuse, "Txn", "bulk"},
}

// snapshotRows covers snapshot.proto. A state of an older version must leave these fields empty, which
// the tests of package fsm check.
var snapshotRows = []row{
	{1, refuse, "Header", "index term revision cluster_id min_version members removed_incarnations oldest_revision settings last_id"},
	{1, refuse, "Keys", "keys"},
	{1, refuse, "Key", "key version"},
	{1, refuse, "Version", "create_revision mod_revision version value lease"},
	{1, refuse, "Others", "leases sessions answers"},
	{1, refuse, "Lease", "id ttl_ms generation"},
	{1, refuse, "Session", "id used acknowledged"},
	{1, refuse, "Answer", "session request key fingerprint result"},
	{1, refuse, "Result", "revision deleted id succeeded steps"},
	{1, refuse, "Step", "key deleted"},
	{1, refuse, "Trailer", "keys checksum"},

	{2, refuse, "Header", "answered"},
	{2, refuse, "Step", "value_hash"},

	{3, refuse, "Header", "enforced access_changes encryption encryption_goal encryption_changes restored encryption_authority"},
	{3, refuse, "Others", "roles users tokens"},
	{3, refuse, "Lease", "owner"},
	{3, refuse, "Session", "owner"},
	{3, refuse, "Answer", "user"},
	{3, refuse, "Staged", "id part"},

	{4, refuse, "Header", "lossless_compaction"},
	{4, refuse, "Result", "gone"},
	{4, refuse, "Step", "previous items count succeeded steps"},
	{4, refuse, "Item", "key value_hash"},

	{5, refuse, "Header", "explicit_settings"},

	{7, refuse, "Header", "history_held hold_renewed hold_max_bytes"},

	{8, refuse, "Header", "time_ms purged"},
	{8, refuse, "Result", "written skipped"},
	{8, refuse, "Journal", "marks stamps changes lost"},
	{8, refuse, "Stamp", "revision time_ms author message"},
	{8, refuse, "Change", "class stamp key before after"},

	{9, refuse, "Header", "announcements quotas baselines"},
	{9, refuse, "Baseline", "prefix bytes"},
	{9, refuse, "Result", "incomplete"},
	{9, refuse, "Journal", "eras restores lease_ends thinned"},
	{9, refuse, "Era", "revision start_ms previous_ms offset_ms"},
	{9, refuse, "Restore", "backup stamp"},
	{9, refuse, "LeaseEnd", "from to revision"},
	{9, refuse, "Change", "before_revision after_revision"},

	{10, refuse, "Header", "predecessors compacted archives"},
	{10, refuse, "Predecessor", "cluster_id index"},
	{10, refuse, "Restore", "discarded"},
	{10, refuse, "Period", "first_revision last_revision since_ms until_ms"},

	{11, refuse, "Header", "lease_term ended_generation"},
	{11, refuse, "Lease", "inherited_ms elapsed_ms"},
	{11, refuse, "Restore", "access"},

	{13, refuse, "Header", "rewritten_keys"},
}
