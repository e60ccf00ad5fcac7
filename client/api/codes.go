package api

// docs/reference/errors.md is generated from the comments of the constants in this file, which have the form
// "STATUS: meaning".

// Codes of a [Problem]. They are stable, because programs depend on them. Later releases may add codes.
const (
	CodeMalformedJSON          = "malformed_json"          // 400: the body is not one JSON value, or is not valid Unicode
	CodeInvalidType            = "invalid_type"            // 400: a JSON value has the wrong type for the call
	CodeDuplicateKey           = "duplicate_key"           // 400: a key appears twice in one object
	CodeEmptyObject            = "empty_object"            // 400: the body names nothing to write
	CodeEmptyKey               = "empty_key"               // 400: a key is empty
	CodeUnknownField           = "unknown_field"           // 400: the body has a field that the call does not know
	CodeInvalidParameter       = "invalid_parameter"       // 400: a query parameter has an invalid value
	CodeUnsupportedParameter   = "unsupported_parameter"   // 400: the call does not know a query parameter
	CodeUnsupportedConsistency = "unsupported_consistency" // 400: the read level is unknown
	CodeUnsupportedHeader      = "unsupported_header"      // 400: the call does not support a header, or the headers are too long to forward
	CodeDuplicateField         = "duplicate_field"         // 400: a field appears twice in one object
	CodeInvalidOperation       = "invalid_operation"       // 400: a transaction has an invalid operation
	CodeInvalidCondition       = "invalid_condition"       // 400: If-Match or If-None-Match is neither * nor one ETag
	CodeInvalidCursor          = "invalid_cursor"          // 400: the cursor is malformed, or belongs to another listing
	CodeInvalidLease           = "invalid_lease"           // 400: the lease id is malformed
	CodeInvalidTTL             = "invalid_ttl"             // 400: the TTL is out of range
	CodeInvalidSetting         = "invalid_setting"         // 400: the value of a setting is out of range
	CodeInvalidIdempotencyKey  = "invalid_idempotency_key" // 400: the Idempotency-Key is empty, too long, or sent twice
	CodeInvalidSession         = "invalid_session"         // 400: the session id or Keyval-Session is malformed
	CodeMalformedFrame         = "malformed_frame"         // 400: a frame on a stream is not an operation
	CodeUnsupportedOperation   = "unsupported_operation"   // 400: a stream cannot carry this call
	CodeFutureRevision         = "future_revision"         // 400: this node has not reached the revision
	CodeFutureTime             = "future_time"             // 400: a revert names a time in the future
	CodeInvalidMessage         = "invalid_message"         // 400: the Keyval-Message is too long, or is not text
	CodeUnsupportedBody        = "unsupported_body"        // 400: the call takes no body
	CodeUnreadableBody         = "unreadable_body"         // 400: the body ended early, or is wrongly framed

	CodeCrossOrigin      = "cross_origin"       // 403: a browser sent the request for a page on another site
	CodeNotFound         = "not_found"          // 404: no such path
	CodeKeyNotFound      = "key_not_found"      // 404: no such key
	CodeLeaseNotFound    = "lease_not_found"    // 404: the lease has expired, was revoked, or never existed
	CodeMethodNotAllowed = "method_not_allowed" // 405: the path does not support the method; the header Allow lists those that it does
	CodeRequestTimeout   = "request_timeout"    // 408: the body arrived too slowly
	CodeCompacted        = "compacted"          // 410: the revision is older than oldest_revision, or the cluster never had it; read the keys again

	CodeChanged            = "changed"              // 409: keys changed after the expected_revision of a revert
	CodeHistoryIncomplete  = "history_incomplete"   // 409, 410: a revert (409) or a read (410) needs versions that are no longer known
	CodeDiscardedByRestore = "discarded_by_restore" // 410: the time lies in the gap that a restore or recovery left, or in a past that another cluster's backup replaced
	CodeClockAhead         = "clock_ahead"          // 503: a time cannot be resolved, because the history is ahead of this node's clock
	CodeBeforeHistory      = "before_history"       // 410: the time is before the beginning of the history

	CodePreconditionFailed = "precondition_failed" // 412: If-Match or If-None-Match does not hold; the response has the key's current ETag

	CodeKeyTooLong        = "key_too_long"        // 413: a key exceeds max_key_bytes
	CodeValueTooLarge     = "value_too_large"     // 413: a value exceeds max_value_bytes
	CodeBodyTooLarge      = "body_too_large"      // 413: the request body exceeds the limit that the detail names
	CodeTooManyOperations = "too_many_operations" // 413: a transaction exceeds max_operations, or is nested too deeply
	CodeRevertTooLarge    = "revert_too_large"    // 413: a revert would change too much at once; revert smaller ranges
	CodeAnswerTooLarge    = "answer_too_large"    // 413: a transaction would read too much data, or scan too many keys

	CodeRangeNotSatisfiable = "range_not_satisfiable" // 416: the value ends before the Range begins

	CodeCommandRefused        = "command_refused"         // 422: the cluster refused the write for the reason in the detail
	CodeIdempotencyKeyReused  = "idempotency_key_reused"  // 422: the Idempotency-Key belongs to a different request
	CodeIdempotencyKeyExpired = "idempotency_key_expired" // 422: the cluster no longer knows whether an earlier attempt was applied; this one was not
	CodeAnswerGone            = "answer_gone"             // 422: an earlier attempt applied the transaction, and what it read has left the history
	CodeSessionNotFound       = "session_not_found"       // 422: the session was closed or evicted, or never existed; an earlier attempt may have been applied
	CodeRequestAcknowledged   = "request_acknowledged"    // 422: the client has already acknowledged the response to this request number
	CodeSessionFull           = "session_full"            // 422: the session has too many unacknowledged responses
	CodeTooManyRequests       = "too_many_requests"       // 429: the client exceeds max_requests_per_second or max_requests_at_once
	CodeQuotaExceeded         = "quota_exceeded"          // 507: the cluster has reached quota_bytes; writes that add no data, such as deletes, still succeed

	CodeRestorationLost = "restoration_lost" // 409: the stored parts of the backup are not those that were sent; upload it again
	CodeBackupTooLarge  = "backup_too_large" // 422: the restore does not fit in a member's memory
	CodeUnusableBackup  = "unusable_backup"  // 422: the file is damaged, newer than the cluster, or not a backup

	CodeNotLeader = "not_leader" // 307, 421, 503: this node is not the leader; resend the request to the node in the field leader

	CodeOtherCluster = "other_cluster" // 421: the node is not in the cluster that Keyval-Cluster names

	// After a 503, the request was certainly not proposed.
	CodeNoLeader             = "no_leader"              // 503: an election is in progress, or too few members are up
	CodeLeaderUnreachable    = "leader_unreachable"     // 503: this node cannot connect to the leader
	CodeLeaderAddressUnknown = "leader_address_unknown" // 503: the leader has not announced its HTTP address yet
	CodeNotCaughtUp          = "not_caught_up"          // 503: the node has not caught up since it started
	CodeTooStale             = "too_stale"              // 503: the node's state is older than max_stale, or too old to check permissions
	CodeRevisionNotReached   = "revision_not_reached"   // 503: the node did not reach min_revision in time
	CodeReadTimeout          = "read_timeout"           // 503: the leader could not confirm its leadership in time
	CodeTooManyWatches       = "too_many_watches"       // 503: the node has reached its limit on watches; try another node
	CodeBusy                 = "busy"                   // 503: the node is out of memory or connections, or a write would queue for more than 0.75 seconds
	CodeShuttingDown         = "shutting_down"          // 503: the node is stopping; try another node

	CodeOutcomeUnknown = "outcome_unknown" // 504: the leader was lost, or the time ran out, during a write
	CodeBadGateway     = "bad_gateway"     // 502: the server at the leader's address is not keyval

	CodeInternal = "internal" // 500: a bug; see the node's log
)

// Codes of a [Problem] with authentication, users, roles and tokens.
const (
	CodeInvalidName       = "invalid_name"       // 400: the name is not valid for a user, role or token
	CodeInvalidPassword   = "invalid_password"   // 400: the password is not valid; it must have 1 to 4096 bytes
	CodeInvalidPermission = "invalid_permission" // 400: the permission covers no keys, grants no access or has an unknown name
	CodeMissingField      = "missing_field"      // 400: the body lacks a required field
	CodeNoLogin           = "no_login"           // 400: the client is not logged in, so it cannot log out

	CodeUnauthorized = "unauthorized" // 401: authentication is required, and the credentials are missing, wrong, expired or revoked
	CodeForbidden    = "forbidden"    // 403: the user lacks the permission that the detail names

	CodeUserNotFound       = "user_not_found"       // 404: no such user
	CodeRoleNotFound       = "role_not_found"       // 404: no such role, or the user does not have it
	CodePermissionNotFound = "permission_not_found" // 404: the role does not have the permission
	CodeTokenNotFound      = "token_not_found"      // 404: no such token

	CodeUserExists = "user_exists" // 409: a user with that name exists
	CodeRoleExists = "role_exists" // 409: a role with that name exists
	CodeRootRole   = "root_role"   // 409: the role root cannot be changed
	CodeNoRoot     = "no_root"     // 409: no user would be left who can manage users
	CodeNotSecured = "not_secured" // 409: authentication cannot be required until the nodes have certificates
	CodeTooMany    = "too_many"    // 409: the limit on users, roles, permissions or tokens is reached

	CodeTooManyAttempts = "too_many_attempts" // 429: too many wrong passwords were sent for this name, or from this address

	CodeUpgradeFirst = "upgrade_first" // 503: a member runs a release that lacks the feature, or holds an older format with -max-format
)

// Codes of a [Problem] with archives, the log, quotas and encryption.
const (
	CodeInvalidArchive      = "invalid_archive"       // 400: the report about an archive is invalid, or the cluster monitors too many
	CodeArchiveNotFound     = "archive_not_found"     // 404: no archiver has reported that archive
	CodeLogGone             = "log_gone"              // 410: this node's log does not have the requested entry
	CodePrefixQuotaExceeded = "prefix_quota_exceeded" // 507: a prefix has reached its quota, or its share of the reserve
	CodeInvalidQuota        = "invalid_quota"         // 400: the prefix or the limits of a quota are invalid
	CodeQuotaNotFound       = "quota_not_found"       // 404: the prefix has no quota
	CodeInvalidStep         = "invalid_step"          // 400: the encryption step is unknown
	CodeNotChangeable       = "not_changeable"        // 409: the nodes were started with certificates, or their transport cannot change its encryption
)

// Codes of a [Problem] that a node finds before the request reaches its API.
const (
	CodeHTTPSRequired       = "https_required"       // 400: the node serves only HTTPS
	CodeCertificateRefused  = "certificate_refused"  // 401: a node's certificate is revoked, or does not allow this join
	CodeCertificateRequired = "certificate_required" // 403: the node requires a client certificate
	CodeUnknownHost         = "unknown_host"         // 403: a browser used a host name that is not in -allowed-hosts
	CodeStarting            = "starting"             // 503: the node is starting, or waiting to join; try another node
)

// Codes of a [Problem] with a change of the members or the leader. Each says what the leader has refused.
const (
	RefusedInvalid      = "invalid_join"      // 400: a join with an invalid id or address, with another transport than the cluster's, or across machines with a loopback address for Raft or for the leader's HTTP port
	RefusedIDClash      = "id_clash"          // 409: a join with the id of a live member
	RefusedAddressClash = "address_clash"     // 409: a join with another member's address
	RefusedOtherCluster = "other_cluster"     // 409: a join by a node that belongs to another cluster
	RefusedUnreachable  = "unreachable"       // 422: a join, promotion or leadership transfer of a node that the leader cannot reach. Check its -raddr-adv and the firewalls
	RefusedRemoved      = "removed"           // 410: a join by a node that was removed from the cluster. Run keyval rejoin on it
	RefusedTooOld       = "too_old"           // 409: a join by a node that cannot apply the cluster's commands. Upgrade it
	RefusedNotMember    = "not_a_member"      // 404: a removal or other change of an id that is not a member
	RefusedQuorum       = "would_lose_quorum" // 409: a removal or demotion that would leave too few voters reachable and caught up, or a leadership transfer to a non-voter
	RefusedLastVoter    = "last_voter"        // 409: the removal or demotion of the only voter, forced or not
	RefusedDrained      = "drained"           // 409: a leadership transfer to a drained member, or while all others are drained
	RefusedBehind       = "behind"            // 409: the promotion of, or a leadership transfer to, a member that is behind the leader. It is also a transfer to a member whose disk is too slow to win the election
)
