// Package etcdmetrics serves the metrics that etcd's standard alerts and dashboard read, under
// etcd's names and with its buckets. Package server registers them if it was started with etcd's
// flags.
//
// A call costs a few atomic additions. Everything else is read at scrape time.
package etcdmetrics
