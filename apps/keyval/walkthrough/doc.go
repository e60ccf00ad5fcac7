// Package walkthrough contains only the test that generates docs/reference. The tests that run the
// commands of the manual are in robustness/walkthrough.
package walkthrough
