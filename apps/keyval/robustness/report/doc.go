// Package report stores the results of fault injection runs in a directory that later runs
// add to. The file runs.jsonl has one line per run, and index.html displays them.
package report
