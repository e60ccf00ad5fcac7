// Package etcdflags converts etcd's flags, environment variables and configuration file to the
// settings of a keyval node. It knows every flag of etcd 3.7, and those of earlier releases
// that scripts still pass.
//
// Each flag is in one of three tables: supported flags; flags that are safe to ignore, which
// are logged; and flags that are rejected with advice on what to do instead.
package etcdflags
