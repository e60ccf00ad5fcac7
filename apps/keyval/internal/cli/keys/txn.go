package keys

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/charset"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/interchange"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/strictjson"
)

var txnAbout = slices.Concat(
	cmdline.Prose("Reads a transaction from FILE, or from standard input, in the format of POST /txn:"),
	cmdline.Example(`
  {"compare": [{"key": "seats", "target": "value", "op": "=", "value": "2"}],
   "success": [{"op": "put", "key": "seats", "value": "1"}],
   "failure": [{"op": "get", "key": "seats"}]}
`),
	cmdline.Prose(`If all comparisons hold, the success operations run, and otherwise the failure operations: atomically
and at one revision. The output is JSON. The exit code is 3 if a comparison fails.
`),
)

// txnCommand is keyval txn.
func txnCommand() *cmdline.Command {
	var encoding charset.Encoding
	return session.Define(&cmdline.Command{
		Name: "txn", Args: "[FILE]", Summary: "compare and change several keys atomically",
		About: txnAbout,
		Examples: `
  # Run the transaction above, which was saved as book-seat.json.
  keyval txn book-seat.json
`,
		Flags: []*cmdline.Setting{session.EncodingSetting(&encoding)},
	}, session.Action{
		Formats: []session.Format{session.FormatJSON}, Message: true,
		Run: func(ctx context.Context, s *session.Session) error {
			request, err := readTxn(s, encoding)
			if err != nil {
				return err
			}
			done, err := s.Txn().If(request.Compare...).Then(request.Success...).Else(request.Failure...).Commit(ctx)
			if err != nil {
				return err
			}
			if err := s.JSON(done); err != nil || done.Succeeded {
				return err
			}
			return cmdline.ExitError{Code: session.ExitNotMet} // the output explains it
		},
	})
}

func readTxn(s *session.Session, encoding charset.Encoding) (request api.TxnRequest, err error) {
	name := session.StdinName
	if len(s.Args) > 0 {
		name = s.Args[0]
	}
	file, err := s.ReadAll(name)
	if err != nil {
		return request, err
	}
	if request, err = parseTxn(file, encoding); err != nil {
		return request, cmdline.Usagef("invalid transaction: %w; see keyval txn -h for an example", err)
	}
	return request, nil
}

// parseTxn parses a transaction as POST /txn does. Errors include the line number.
func parseTxn(file []byte, encoding charset.Encoding) (request api.TxnRequest, err error) {
	text, err := io.ReadAll(interchange.Text(bytes.NewReader(file), encoding))
	if err != nil {
		return request, err
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return request, errors.New("it is empty")
	}
	fields, err := strictjson.Fields(text)
	if err != nil {
		return request, fmt.Errorf("line %d: %w", strictjson.LineOf(text, err), err)
	}
	for _, f := range fields {
		switch strings.ToLower(f.Name) { // case-insensitive, like encoding/json
		case "compare":
			err = parseSteps(text, f, &request.Compare)
		case "success":
			err = parseSteps(text, f, &request.Success)
		case "failure":
			err = parseSteps(text, f, &request.Failure)
		default:
			err = fmt.Errorf("line %d: unknown field %q", strictjson.Line(text, f.Offset), f.Name)
		}
		if err != nil {
			return request, err
		}
	}
	return request, nil
}

// parseSteps parses one of a transaction's lists.
func parseSteps[S any](text []byte, list strictjson.Field, to *[]S) error {
	if string(list.Value) == "null" {
		return nil
	}
	err := strictjson.Elements(list.Value, func(element json.RawMessage, at int) error {
		var step S
		if err := strictjson.Decode(element, &step); err != nil {
			return fmt.Errorf("line %d: %s[%d]: %s", strictjson.Line(text, list.At+at), list.Name, len(*to), strings.TrimPrefix(err.Error(), "json: "))
		}
		*to = append(*to, step)
		return nil
	})
	if errors.As(err, new(*strictjson.SyntaxError)) {
		return fmt.Errorf("line %d: %s is not an array", strictjson.Line(text, list.At), list.Name)
	}
	return err
}
