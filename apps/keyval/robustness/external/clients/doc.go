// Package clients tests keyval's compatibility with etcd's clients by running unmodified
// third-party programs and libraries against keyval clusters.
//
// Each cluster is started with etcd's flags.
package clients
