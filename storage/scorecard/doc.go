// Package scorecard is empty.
//
// Deprecated: use the stores command in robustness/stores, or certify.Main in your own
// program, to evaluate log stores.
package scorecard
