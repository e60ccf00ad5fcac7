// Package cmdline provides what keyval's commands have in common: flags backed by environment
// variables, usage errors with suggestions, exit codes, two-column help, prompts, and progress
// bars. It does not depend on any command.
package cmdline
