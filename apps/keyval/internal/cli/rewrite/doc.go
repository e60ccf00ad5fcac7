// Package rewrite writes many keys in conditional transactions that fit the cluster's limits, for imports
// and for reverts from an archive.
package rewrite
