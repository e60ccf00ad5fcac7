// Package childprocess runs a command that must not outlive a resource, such as a lock. It can tell
// when the command and all its descendants have exited, and can kill them.
//
// On Linux this includes descendants that left the command's process group or session. [Relay] puts
// a front process between the user and the worker process, so that each can clean up after the
// other, and so that the worker keeps running while the user has suspended the command. Windows
// uses a job object, and other systems the process group.
//
// On Linux the program re-executes itself. The front process stays in the shell's job and forwards
// signals; the worker, which renews the lease in keyval lock, is the command's parent. Both are
// subreapers: orphans become their children, so no children means that no processes are left. On a
// terminal the command shares the front's process group, so that both are one job. Otherwise it has
// its own group, and gets each signal that the front gets.
//
// The package knows nothing about locks. Only the commands that connect to a cluster import it.
package childprocess
