// Package process is empty. The tests of the built program are in robustness/program.
package process
