// Package storagetest is the former import path of package logstoretest.
//
// Deprecated: Use github.com/forkbikash/keyval/logstore/logstoretest.
package storagetest
