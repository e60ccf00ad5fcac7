package manual_test

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/manual"
)

const overview = `keyval keeps keys.

Nodes:
  keyval [flags] DIR         run a node
                             whose data is in DIR

Exit codes: 0 done,
1 failed.
`

const get = `keyval get: print a value.

Usage:
  keyval get [flags] KEY

.profile\n stays as it is.

Flags:
  -o FORMAT                how to print it
  -timeout TIME            how long to try
                           (default: 10s)

Exit codes: 0 done,
1 failed.
`

const put = `keyval put: store a value.

Flags:
  -timeout TIME            how long to try
                           (default: 10s)
`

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
	page := manual.Page{Version: "v1.0.0-rc", Overview: overview, Commands: []manual.Command{
		{Name: "keyval get", Help: get}, {Name: "keyval put", Help: put}, {Name: "keyval put twice", Help: put},
	}}
	got, wanted := strings.Split(page.Roff(), "\n"), strings.Split(want, "\n")
	for i := range max(len(got), len(wanted)) {
		if i >= len(got) || i >= len(wanted) || got[i] != wanted[i] {
			t.Fatalf("line %d: got\n%s\nwant\n%s", i+1, strings.Join(got[min(i, len(got)):], "\n"), strings.Join(wanted[min(i, len(wanted)):], "\n"))
		}
	}
}
