package interchange

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
	"github.com/forkbikash/keyval/client/api"
)

// envName matches a variable name. Shells do not allow dots and dashes, but they are common.
var envName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_.-]*$`)

// envReader reads NAME=VALUE lines in the syntax that all .env tools agree on, and rejects what they
// interpret differently. Where they agree with each other but not with a shell, it warns. A line that
// begins with export is meant for a shell, and can have several assignments.
type envReader struct {
	in      *input
	notes   *notes
	literal bool // $ has no special meaning

	line     int
	exported bool // the line begins with export
	more     bool // another assignment follows on the line
	warned   []string

	separated bool // a line was #---, as in the properties of Spring
}

func (r *envReader) read(item func(Item, int) error) error {
	for {
		if end, err := r.in.ended(); end || err != nil {
			return err
		}
		r.line, r.exported, r.more = r.in.lines.now(), r.more, false
		text, last, err := r.in.until("=\r\n")
		if err != nil {
			return err
		}
		name := strings.TrimSpace(text)
		if name == "" && last != '=' {
			continue
		}
		if strings.HasPrefix(name, "#") {
			r.separated = r.separated || name == "#---"
			if last == '=' {
				if _, _, err = r.in.until("\r\n"); err != nil {
					return err
				}
			}
			continue
		}
		if words := strings.Fields(name); len(words) == 2 && words[0] == "export" {
			name, r.exported = words[1], true
		}
		if last != '=' || !envName().MatchString(name) {
			return refusef(r.line, "expected NAME=VALUE, not %s", shortened(name))
		}
		if r.separated && strings.HasPrefix(name, "spring.config.activate.") {
			return secondProperties(r.line)
		}
		value, err := r.value(!strings.HasSuffix(text, name))
		if err != nil {
			return err
		}
		if err := item(Item{Key: name, Value: []byte(value)}, r.line); err != nil {
			return err
		}
	}
}

// warn reports a line that a shell would read differently, once for each reason.
func (r *envReader) warn(how string) {
	if !slices.Contains(r.warned, how) {
		r.warned = append(r.warned, how)
		r.notes.add(fmt.Sprintf("warning: line %d, and any like it: %s", r.line, how))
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

// value reads what follows the equals sign. spaced reports whether a space came before that sign.
func (r *envReader) value(spaced bool) (string, error) {
	r.exported = r.exported && !spaced // no shell accepts that line
	indented := false
	for {
		if more, err := r.skipToAssignment(); more || err != nil {
			return "", err
		}
		c, err := r.in.peek()
		if err != nil {
			return "", err
		}
		if c == '"' || c == '\'' {
			return r.quoted()
		}
		if c != ' ' && c != '\t' {
			return r.bare(indented, spaced)
		}
		if _, _, err := r.in.next(); err != nil {
			return "", err
		}
		indented = true
	}
}

var (
	// envNext matches what separates a value from the next assignment on its line.
	envNext = lazyregexp.New(`^(?:([ \t]*;[ \t]*)export[ \t]+|([ \t]*;[ \t]+|[ \t]+))[A-Za-z_][A-Za-z0-9_]*=`)
	// envEnd matches a semicolon that ends a line.
	envEnd = lazyregexp.New(`^[ \t]*;(?:[ \t]+#[^\r\n]*|[ \t]*)(?:[\r\n]|$)`)
	// envComment matches the start of a comment after a value.
	envComment = lazyregexp.New(`[ \t]#`)
	// hclComment matches a comment after a value of HCL.
	hclComment = lazyregexp.New(`^(?:[\w.-]+|[\[{].*[\]}])[ \t]*/[/*]`)
	// envUnlikeShell matches an unquoted value that a shell accepts, but reads differently.
	envUnlikeShell = lazyregexp.New(`^[^ \t]*(?:;|[ \t]+[A-Za-z_][A-Za-z0-9_]*=)`)
)

// skipToAssignment consumes the separator after a value if the line begins with export and has
// another assignment, and reports whether it did.
func (r *envReader) skipToAssignment() (bool, error) {
	if !r.exported {
		return false, nil
	}
	if c, err := r.in.peek(); err != nil || c != ' ' && c != '\t' && c != ';' {
		return false, err
	}
	const lookahead = 256
	ahead, err := r.in.Peek(lookahead)
	if ignoreEOF(err) != nil {
		return false, err
	}
	m := envNext().FindSubmatch(ahead)
	if r.more = m != nil; !r.more {
		return false, nil
	}
	return true, r.in.pass(len(m[1]) + len(m[2]))
}

// word reads up to a space, a semicolon or the end of the line, and leaves that character.
func (r *envReader) word() (string, error) {
	before := r.in.lines // the word has no line end, and what follows it is counted when it is read again
	text, last, err := r.in.until(" \t;\r\n")
	if err != nil || last == 0 {
		return text, err
	}
	r.in.lines = before
	return text, r.in.UnreadByte()
}

// rest reads the remainder of the line after a value, unless another assignment follows.
func (r *envReader) rest() (string, error) {
	if more, err := r.skipToAssignment(); more || err != nil {
		return "", err
	}
	text, _, err := r.in.until("\r\n")
	if r.exported && envEnd().MatchString(text) {
		return "", err
	}
	return text, err
}

// bare reads a value without quotes. As in a shell, # begins a comment only after a space.
func (r *envReader) bare(indented, spaced bool) (string, error) {
	word, err := r.word()
	if err != nil {
		return "", err
	}
	if indented && strings.HasPrefix(word, "#") {
		if spaced && word != "#" {
			return "", refusef(r.line, "some tools read this # as a comment, others as part of the value: put the value in single quotes, or a space after #")
		}
		_, _, err := r.in.until("\r\n")
		return "", err
	}
	rest, err := r.rest()
	if err != nil {
		return "", err
	}
	if at := envComment().FindStringIndex(rest); at != nil {
		value, comment := word+rest[:at[0]], rest[at[0]:]
		if quote := cmp.Or(openQuote(value), openQuote(comment)); quote != "" && strings.Contains(value, quote) && strings.Contains(comment, quote) {
			return "", refusef(r.line, "some tools read this # as a comment, others as part of the quoted text: put the whole value in %s", otherQuotes[quote])
		}
		rest = rest[:at[0]]
	}
	text := strings.TrimSpace(word + rest)
	switch {
	case strings.HasPrefix(text, "`"):
		return "", refusef(r.line, "some tools treat ` as a quote, others as part of the value: put the value in single quotes")
	case spaced && hclComment().MatchString(text):
		return "", refusef(r.line, "// or /* may begin a comment, which .env files do not have: remove the comment, or put the value in single quotes")
	case strings.Contains(text, `\`):
		r.warn(`kept the backslashes of a value, which a shell or Java reads as escapes: put it in single quotes, or use -format properties for a Java file`)
	case envUnlikeShell().MatchString(text), r.exported && (strings.ContainsAny(text, " \t'\"`$&|<>") || strings.HasPrefix(text, "~")):
		r.warn("took the rest of the line literally as one value, which a shell would not: put the value in single quotes, and each variable on its own line")
	}
	return text, r.checkNoExpansion(text)
}

// balanced matches quoted text, and an apostrophe inside a word.
var balanced = lazyregexp.New(`"[^"]*"|'[^']*'|\pL'\pL`)

var otherQuotes = map[string]string{`"`: "single quotes", "'": "double quotes"}

// openQuote returns the quote that text leaves open, or "".
func openQuote(text string) string {
	text = balanced().ReplaceAllString(text, "")
	if i := strings.IndexAny(text, `"'`); i >= 0 {
		return text[i : i+1]
	}
	return ""
}

// variable matches the start of a variable or command substitution, which some tools expand.
var variable = lazyregexp.New(`\$[A-Za-z_{($]`)

func (r *envReader) checkNoExpansion(text string) error {
	if found := variable().FindString(text); found != "" && !r.literal {
		return refusef(r.line, "some tools expand %s and others do not: to keep it literal, put the value in single quotes, or use -format env:literal", found)
	}
	return nil
}

var envEscapes = map[byte]byte{'n': '\n', 'r': '\r', '"': '"', '\\': '\\', '$': '$'}

// quoted reads a quoted value, which can span lines. CRLF in it is read as LF. Double quotes allow escapes.
func (r *envReader) quoted() (string, error) {
	in, line := r.in, r.line
	quote, _, err := in.next()
	if err != nil {
		return "", err
	}
	ends := string(quote)
	if quote == '"' {
		ends += `\`
	}
	var text, unescaped strings.Builder
	for {
		part, last, err := in.until(ends)
		if err != nil {
			return "", err
		}
		text.WriteString(strings.ReplaceAll(part, "\r\n", "\n"))
		unescaped.WriteString(part)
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
		escaped, ok := envEscapes[c]
		if !ok {
			return "", refusef(line, `tools disagree on the meaning of \%c in double quotes: put the value in single quotes`, c)
		}
		text.WriteByte(escaped)
		unescaped.WriteByte(' ')
	}
	value := text.String()
	rest, err := r.rest()
	if err != nil {
		return "", err
	}
	if strings.HasPrefix(rest, "#") {
		r.warn("dropped the text from # on as a comment, which a shell appends to the value: put a space before #")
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
	return value, r.checkNoExpansion(unescaped.String())
}

// envWriter writes NAME=VALUE lines. A quoted value can span lines, because a shell has no escape for
// a newline.
type envWriter struct {
	to io.Writer
	// The first variable whose name a shell rejects, and the first whose value tools read differently.
	oddName, oddValue string
}

// checkVariable returns an error unless kv can be a variable.
func checkVariable(kv api.KeyValue) error {
	if !envName().MatchString(kv.Key) {
		remedy := "choose other keys, or another -format"
		if folder, _, nested := strings.Cut(kv.Key, "/"); nested {
			remedy = "export the prefix " + shortened(folder+"/") + ", which is stripped by default, or choose another -format"
		}
		return refusef(0, "%s is not a valid variable name: %s", shortened(kv.Key), remedy)
	}
	if !printable(strings.ReplaceAll(string(kv.Value), "\r", "")) {
		return notText(kv.Key, "the value of", "a variable")
	}
	return nil
}

func (w *envWriter) Write(kv api.KeyValue) error {
	if err := checkVariable(kv); err != nil {
		return err
	}
	value := string(kv.Value)
	quoted := "'" + value + "'"
	// Some tools treat \' and \\ as escapes even inside single quotes.
	escapes := strings.HasSuffix(value, `\`) || strings.Contains(value, `\\`)
	if escapes || strings.ContainsAny(value, "'\r") {
		if strings.Contains(value, "`") { // in double quotes a shell would run it, and other tools do not know the escape
			return refusef(0, "the value of %s has a backtick, and cannot be put in single quotes: choose other keys, or another -format", shortened(kv.Key))
		}
		quoted = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "\r", `\r`).Replace(value) + `"`
	}
	if strings.ContainsAny(kv.Key, ".-") {
		w.oddName = cmp.Or(w.oddName, kv.Key)
	}
	// Node.js decodes no escape but \n, and python-dotenv expands ${NAME} even in single quotes.
	if quoted[1:len(quoted)-1] != value || strings.Contains(value, "${") {
		w.oddValue = cmp.Or(w.oddValue, kv.Key)
	}
	_, err := io.WriteString(w.to, kv.Key+"="+quoted+"\n")
	return err
}

// Notes returns warnings about what some readers of the file will get wrong.
func (w *envWriter) Notes() (notes []string) {
	if w.oddName != "" {
		notes = append(notes, "warning: a shell or systemd cannot set "+w.oddName+", or any name with a dot or dash: use underscores in the keys, or read the file with a .env library")
	}
	if w.oddValue != "" {
		notes = append(notes, "warning: some .env readers change the value of "+w.oddValue+", or any other with an escape or ${: check that yours keeps it, or use -format json")
	}
	return notes
}

func (w *envWriter) Close() error { return nil }
