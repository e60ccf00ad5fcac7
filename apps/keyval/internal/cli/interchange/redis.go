package interchange

import (
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
)

// redisCommand is the command whose output [readRedis] reads.
const redisCommand = "redis-cli --csv HGETALL NAME"

// readRedis reads the output of redis-cli --csv for a hash: alternating names and values on one
// line, quoted, with C escapes.
func readRedis(in *input, _ *notes, item func(Item, int) error) error {
	name, named := "", false
	for {
		if end, err := in.ended(); end || err != nil {
			return err
		}
		line := in.lines.now()
		text, bare, last, err := redisText(in, line)
		if err != nil {
			return err
		}
		empty := bare && text == "" && last != ','
		switch {
		case empty && !named: // an empty line
		case empty:
			return refusef(line, "expected a value after %s", shortened(name))
		case bare && text == "ERROR":
			return refusef(line, "this is a Redis error")
		case bare && (text == "NULL" || text == "NIL" || text == ""):
			return refusef(line, "missing value: Redis did not have it")
		case !named:
			name, named = text, true
		default:
			named = false
			if err := item(Item{Key: name, Value: []byte(text)}, line); err != nil {
				return err
			}
		}
		if named && last != ',' {
			return refusef(line, "expected alternating names and values, as redis-cli --csv HGETALL prints them, but %s has no value", shortened(name))
		}
		if err := in.endLine(last); err != nil {
			return err
		}
	}
}

// redisBare matches what redis-cli prints without quotes: numbers and keywords.
var redisBare = lazyregexp.New(`^(|[-+0-9.eE]+|-?inf|nan|true|false|NULL|NIL|ERROR)$`)

// redisText reads a field and its terminator: a comma, a line end, or 0 at the end. Numbers are
// unquoted.
func redisText(in *input, line int) (text string, bare bool, last byte, err error) {
	if c, err := in.peek(); err != nil || c != '"' {
		text, last, err = in.until(",\r\n")
		text = strings.TrimSpace(text)
		if err == nil && !redisBare().MatchString(text) {
			err = refusef(line, "%s is not in quotes: import the unmodified output of %s", shortened(text), redisCommand)
		}
		return text, true, last, err
	}
	if _, _, err = in.next(); err != nil {
		return "", false, 0, err
	}
	var b strings.Builder
	for {
		part, end, err := in.until(`"\`)
		if err != nil {
			return "", false, 0, err
		}
		if b.WriteString(part); end == '"' {
			break
		}
		if end == 0 {
			return "", false, 0, refusef(line, "unterminated quote")
		}
		c, err := redisEscape(in, line)
		if err != nil {
			return "", false, 0, err
		}
		b.WriteByte(c)
	}
	after, last, err := in.until(",\r\n")
	if err == nil && strings.TrimSpace(after) != "" {
		err = refusef(line, "unexpected %s after a closing quote", shortened(after))
	}
	return b.String(), false, last, err
}

func redisEscape(in *input, line int) (byte, error) {
	c, _, err := in.next()
	if err != nil {
		return 0, err
	}
	if escaped, ok := map[byte]byte{'n': '\n', 'r': '\r', 't': '\t', 'a': '\a', 'b': '\b', '"': '"', '\\': '\\'}[c]; ok {
		return escaped, nil
	}
	if c == 'x' {
		digits, err := in.Peek(2)
		if ignoreEOF(err) != nil {
			return 0, err
		}
		if n, wrong := strconv.ParseUint(string(digits), 16, 8); wrong == nil && len(digits) == 2 {
			return byte(n), in.pass(2)
		}
	}
	return 0, refusef(line, `\%c is not a redis-cli escape sequence`, c)
}
