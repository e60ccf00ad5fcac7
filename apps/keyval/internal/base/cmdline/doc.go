// Package cmdline defines what a [Command] is, parses command lines, and formats help. It also provides
// what keyval's commands have in common: flags backed by environment variables, usage errors with
// suggestions, exit codes, prompts, and progress bars. It does not depend on any command.
package cmdline
