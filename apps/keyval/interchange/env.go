package interchange

import (
	"io"
	"regexp"
	"strings"

	"github.com/forkbikash/keyval/client/api"
)

// envName matches a variable name. Shells do not allow dots and dashes, but they are common.
var envName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]*$`)

// envBare matches a value that all tools read the same way without quotes, and that does not make
// the line look like a table row.
var envBare = regexp.MustCompile("^[^\\x00-\\x20'\"`#$,;\\x7f-\\x{10ffff}]+$")

// readEnv reads NAME=VALUE lines in the syntax that all .env tools agree on. It rejects anything
// that they interpret differently.
func readEnv(in *input, item func(Item, int) error) error {
	for {
		if end, err := in.ended(); end || err != nil {
			return err
		}
		line := in.lines.now()
		name, last, err := in.until("=\r\n")
		if err != nil {
			return err
		}
		name = strings.TrimSpace(name)
		if name == "" && last != '=' {
			continue
		}
		if strings.HasPrefix(name, "#") {
			if last == '=' {
				if _, _, err = in.until("\r\n"); err != nil {
					return err
				}
			}
			continue
		}
		if words := strings.Fields(name); len(words) == 2 && words[0] == "export" {
			name = words[1]
		}
		if last != '=' || !envName.MatchString(name) {
			return refusef(line, "expected NAME=VALUE, not %s", shortened(name))
		}
		value, err := envValue(in, line)
		if err != nil {
			return err
		}
		if err := item(Item{Key: name, Value: []byte(value)}, line); err != nil {
			return err
		}
	}
}

// until reads up to and including one of the ASCII characters in ends. It returns the text before
// it and the character, which is 0 at the end of the input.
func (in *input) until(ends string) (text string, last byte, err error) {
	var b strings.Builder
	for {
		c, ok, err := in.next()
		if err != nil || !ok {
			return b.String(), 0, err
		}
		if strings.IndexByte(ends, c) >= 0 {
			return b.String(), c, nil
		}
		if b.WriteByte(c); b.Len() > maxItem {
			return "", 0, refusef(in.lines.now(), "the value is larger than any cluster can store")
		}
	}
}

func envValue(in *input, line int) (string, error) {
	for {
		c, err := in.peek()
		if err != nil {
			return "", err
		}
		if c == '"' || c == '\'' {
			return envQuoted(in, line)
		}
		if c != ' ' && c != '\t' {
			break
		}
		if _, _, err := in.next(); err != nil {
			return "", err
		}
	}
	text, _, err := in.until("\r\n")
	if err != nil {
		return "", err
	}
	for i := range len(text) {
		if text[i] == '#' && (i == 0 || text[i-1] == ' ' || text[i-1] == '\t') {
			text = text[:i]
			break
		}
	}
	if text = strings.TrimSpace(text); strings.HasPrefix(text, "`") {
		return "", refusef(line, "some tools treat ` as a quote, others as part of the value: put the value in single quotes")
	}
	return text, checkNoExpansion(text, line)
}

// variable matches the start of a variable or command substitution, which some tools expand.
var variable = regexp.MustCompile(`\$[A-Za-z_{($]`)

func checkNoExpansion(text string, line int) error {
	if found := variable.FindString(text); found != "" {
		return refusef(line, "some tools expand %s and others do not: put the value in single quotes to keep it literal", found)
	}
	return nil
}

// envQuoted reads a quoted value, which can span lines. Double quotes allow escapes.
func envQuoted(in *input, line int) (string, error) {
	quote, _, err := in.next()
	if err != nil {
		return "", err
	}
	ends := string(quote)
	if quote == '"' {
		ends += `\`
	}
	value, plain := "", ""
	for {
		part, last, err := in.until(ends)
		if err != nil {
			return "", err
		}
		value, plain = value+part, plain+part
		if last == 0 {
			return "", refusef(line, "unterminated quote")
		}
		if last == quote {
			break
		}
		c, _, err := in.next()
		if err != nil {
			return "", err
		}
		escaped, ok := map[byte]string{'n': "\n", 'r': "\r", '"': `"`, '\\': `\`, '$': "$"}[c]
		if !ok {
			return "", refusef(line, `tools disagree on the meaning of \%c in double quotes: put the value in single quotes`, c)
		}
		value, plain = value+escaped, plain+" "
	}
	rest, _, err := in.until("\r\n")
	if err != nil {
		return "", err
	}
	rest = strings.TrimSpace(rest)
	if rest != "" && quote == '\'' && strings.HasSuffix(value, `\`) {
		return "", refusef(line, `some tools treat \' as an escaped quote, others as the end of the value: put the value in double quotes`)
	}
	if rest != "" && rest[0] != '#' {
		return "", refusef(line, "unexpected %s after the closing quote", shortened(rest))
	}
	if quote == '\'' {
		return value, nil
	}
	return value, checkNoExpansion(plain, line)
}

// envWriter writes NAME=VALUE lines.
type envWriter struct{ to io.Writer }

func (w envWriter) Write(kv api.KeyValue) error {
	if !envName.MatchString(kv.Key) {
		return refusef(0, "the key %s is not a valid variable name: choose other keys, or another -format", shortened(kv.Key))
	}
	value := string(kv.Value)
	if !plain(strings.ReplaceAll(value, "\r", "")) {
		return notText(kv.Key, "the value of", "a variable")
	}
	quoted := "'" + value + "'"
	// Some tools treat \' and \\ as escapes even inside single quotes.
	escapes := strings.HasSuffix(value, `\`) || strings.Contains(value, `\\`)
	switch {
	case escapes && envBare.MatchString(value):
		quoted = value
	case escapes || strings.ContainsAny(value, "'\r\n"):
		quoted = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "\n", `\n`, "\r", `\r`).Replace(value) + `"`
	}
	_, err := io.WriteString(w.to, kv.Key+"="+quoted+"\n")
	return err
}

func (w envWriter) Close() error { return nil }
