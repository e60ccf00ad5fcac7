// Package storagetest is the former import path of package logstoretest, kept for
// existing tests. New tests should import
// github.com/forkbikash/keyval/logstore/logstoretest.
package storagetest
