package manual_test

import (
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/cliapp"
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
\fBKeys:\fR
.TP
\fBkeyval get KEY\fR
print a value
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
\&.profile\en is not changed.
.TP
\fBraw\fR
only the value
.PP
\fBExamples:\fR
.PP
.RS 4
.nf
keyval get a

keyval get b
.fi
.RE
.PP
\fBFlags:\fR
.TP
\fB\-o FORMAT\fR
how to print it
.SH COMMON FLAGS
Commands that connect to a cluster also accept these flags.
.PP
\fBFlags:\fR
.TP
\fB\-timeout TIME\fR
how long to try (default: 10s)
`

func TestPage(t *testing.T) {
	timeout := cmdline.Setting{Name: "timeout", Arg: "TIME", NoEnv: true, Usage: "how long to try", Default: "10s"}
	hidden := timeout
	hidden.Hidden = true
	get := &cli.Command{
		Name: "get", ArgsUsage: "KEY", Usage: "print a value", Category: "Keys", Action: func(*cli.Context) error { return nil },
		Description: ".profile\\n is not\nchanged.\n\n  raw\tonly the value\n\nExamples:\n  keyval get a\n\n  keyval get b\n",
		Flags:       []cli.Flag{&cmdline.Setting{Name: "o", Arg: "FORMAT", NoEnv: true, Usage: "how to print it"}, &hidden},
	}
	program := &cli.Command{Usage: "keyval keeps keys.", Description: "Exit codes: 0 done,\n1 failed.", Subcommands: []*cli.Command{get}}
	page := manual.Page{Version: "v1.0.0-rc", Program: cliapp.Prepare(program), Common: &cli.Command{Flags: []cli.Flag{&timeout}}}
	if got := page.Roff(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
