// Package transfer has the commands that export keys, and import them from a file or from etcd.
package transfer
