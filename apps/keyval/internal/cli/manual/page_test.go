package manual_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/manual"
)

const want = `.TH KEYVAL 1 "" "keyval v1.0.0\-rc" "User Commands"
.nh
.ad l
.SH NAME
keyval \- a replicated key\-value store
.SH DESCRIPTION
.PP
keyval keeps keys.
.PP
\fBNodes:\fR
.TP
\fBkeyval [flags] DIR\fR
run a node whose data is in DIR
.PP
Exit codes: 0 done, 1 failed.
.SH COMMANDS
.SS keyval get
.PP
keyval get: print a value.
.PP
\fBUsage:\fR
.PP
.RS 4
.nf
keyval get [flags] KEY
.fi
.RE
.PP
\&.profile\en stays as it is.
.PP
\fBFlags:\fR
.TP
\fB\-o FORMAT\fR
how to print it
.SS keyval put
.PP
keyval put: store a value.
.SH COMMON FLAGS
Commands that connect to a cluster also accept these flags.
.TP
\fB\-timeout TIME\fR
how long to try (default: 10s)
`

func TestPage(t *testing.T) {
	const exitCodes = "Exit codes: 0 done,\n1 failed."
	timeout := &cmdline.Setting{Name: "timeout", Arg: "TIME", NoEnv: true, Usage: "how long to try", Default: "10s"}
	get := &cmdline.Command{
		Name: "get", Args: "KEY", Summary: "print a value", About: cmdline.Prose(`.profile\n stays as it is.`), Footer: exitCodes,
		Flags: []*cmdline.Setting{{Name: "o", Arg: "FORMAT", NoEnv: true, Usage: "how to print it"}, timeout},
	}
	get.Run = func(context.Context, *cmdline.Call) error { return nil }
	put := &cmdline.Command{Name: "put", Subcommands: []*cmdline.Command{{Name: "put twice"}}, Layout: func() cmdline.Help {
		return append(cmdline.Prose("keyval put: store a value."), cmdline.FlagSection("Flags", []*cmdline.Setting{timeout})...)
	}}
	page := manual.Page{Version: "v1.0.0-rc", Program: &cmdline.Command{Subcommands: []*cmdline.Command{get, put}, Layout: func() cmdline.Help {
		node := cmdline.Item{Tag: "keyval [flags] DIR", Text: "run a node\nwhose data is in DIR"}
		return slices.Concat(cmdline.Prose("keyval keeps keys."), cmdline.Section("Nodes", cmdline.List(cmdline.CommandColumn, node)), cmdline.Prose(exitCodes))
	}}}
	got, wanted := strings.Split(page.Roff(), "\n"), strings.Split(want, "\n")
	for i := range max(len(got), len(wanted)) {
		if i >= len(got) || i >= len(wanted) || got[i] != wanted[i] {
			t.Fatalf("line %d: got\n%s\nwant\n%s", i+1, strings.Join(got[min(i, len(got)):], "\n"), strings.Join(wanted[min(i, len(wanted)):], "\n"))
		}
	}
}
