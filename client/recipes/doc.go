// Package recipes implements common tasks on keyval's leases, revisions and watches. [Follow]
// reloads configuration, [Register] announces a service, [Update] changes a value safely, [Acquire]
// takes a lock, [Lead] elects a leader, and [FollowLeader] tells others who that is.
//
// # Locks and elections
//
// Each contender creates a key attached to its own lease, and the oldest key wins. Every other
// contender watches only the key before its own, so a release wakes one waiter and waiters are
// served first come, first served. The keys of a lock begin with "_locks/NAME/" and those of
// an election with "_elections/NAME/", where slashes in the name are URL-escaped. The commands
// keyval lock and keyval elect use the same keys.
//
// A waiter finds its predecessor in one read, whatever the length of the queue. It revokes its
// lease when it gives up, so even a write still in flight cannot leave an orphaned key.
//
// Deleting such a key or revoking its lease removes the contender. The holder watches its own
// key and is notified immediately, as if its lease were lost, and the next waiter gets the
// lock.
//
// A lock cannot stop a holder that was paused and does not yet know that it lost the lock. So
// each holder has a fencing token that is higher than those of all earlier holders. The
// protected resource should reject tokens lower than the highest it has seen. For keys in the
// same cluster, use [Lock.Held] in a transaction.
package recipes
