// Package scorecard is empty.
//
// Deprecated: use the stores command in apps/keyval/robustness/external/stores, or certify.Main in your own
// program, to evaluate log stores.
package scorecard
