package interchange

// This file has the variables of docker run --env-file and kubectl --from-env-file, whose value is all
// that follows the equals sign on its line.

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/forkbikash/keyval/client/api"
)

func readUnquoted(in *input, _ *notes, item func(Item, int) error) error {
	for {
		if end, err := in.ended(); end || err != nil {
			return err
		}
		line := in.lines.now()
		text, _, err := in.until("\r\n")
		if err != nil {
			return err
		}
		if text = strings.TrimLeft(text, " \t"); text == "" || text[0] == '#' {
			continue
		}
		name, value, found := strings.Cut(text, "=")
		if !found || !envName().MatchString(name) {
			return refusef(line, "expected NAME=VALUE, not %s", shortened(name))
		}
		if err := item(Item{Key: name, Value: []byte(value)}, line); err != nil {
			return err
		}
	}
}

type unquotedWriter struct{ to io.Writer }

func (w unquotedWriter) Write(kv api.KeyValue) error {
	const remedy = "choose other keys, or another -format"
	if err := checkVariable(kv); err != nil {
		return err
	}
	if bytes.ContainsAny(kv.Value, "\r\n") {
		return refusef(0, "the value of %s has a line break, which needs quotes: %s", shortened(kv.Key), remedy)
	}
	if len(kv.Key)+len("=\n")+len(kv.Value) > bufio.MaxScanTokenSize {
		return refusef(0, "the line of %s would exceed the 64KiB that Docker and kubectl read: %s", shortened(kv.Key), remedy)
	}
	_, err := fmt.Fprintf(w.to, "%s=%s\n", kv.Key, kv.Value)
	return err
}

func (unquotedWriter) Close() error { return nil }
