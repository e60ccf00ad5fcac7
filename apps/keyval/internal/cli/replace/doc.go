// Package replace has the steps that restores and imports from etcd share, because both replace the whole
// state of a cluster: checking that the new state fits, asking, and saving the old state.
package replace
