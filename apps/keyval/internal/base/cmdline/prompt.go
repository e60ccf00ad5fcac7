package cmdline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/charset"
	"github.com/forkbikash/keyval/storage/bytesize"
)

// Questions prompts the user for input on the terminal. Without a terminal, it reads one answer per
// line from standard input.
type Questions struct {
	from     func() io.Reader
	terminal *os.File // nil without a terminal
	to       io.Writer
}

// Ask returns the Questions for p. stdin is p's standard input, possibly wrapped.
func (p Process) Ask(stdin io.Reader) *Questions {
	q := &Questions{to: p.Stderr}
	q.from = sync.OnceValue(func() io.Reader { return charset.NewReader(stdin, charset.Auto) })
	if IsTerminal(p.Stdin) && IsTerminal(p.Stderr) {
		q.terminal, _ = p.Stdin.(*os.File)
		q.from = func() io.Reader { return q.terminal }
	}
	return q
}

// OnTerminal reports whether the session is interactive.
func (q *Questions) OnTerminal() bool { return q.terminal != nil }

// Text prompts for a line of text, which is echoed.
func (q *Questions) Text(ctx context.Context, what string) (string, error) {
	return q.ask(ctx, what, func() (string, error) { return readLine(q.from()) })
}

// Secret prompts for a line of text without echoing it.
func (q *Questions) Secret(ctx context.Context, what string) (string, error) {
	if q.terminal == nil {
		return q.Text(ctx, what)
	}
	before, err := term.GetState(int(q.terminal.Fd()))
	if err != nil {
		return "", err
	}
	text, err := q.ask(ctx, what, func() (string, error) {
		text, err := term.ReadPassword(int(q.terminal.Fd()))
		return string(text), err
	})
	_, _ = fmt.Fprintln(q.to) // the typed newline was not echoed
	if ctx.Err() != nil {     // otherwise echo would stay off
		err = errors.Join(err, term.Restore(int(q.terminal.Fd()), before))
	}
	return text, err
}

// NewSecret prompts for a new password. On a terminal, where it is not echoed, it asks twice.
func (q *Questions) NewSecret(ctx context.Context, what string) (string, error) {
	first, err := q.Secret(ctx, what)
	if err != nil || q.terminal == nil {
		return first, err
	}
	second, err := q.Secret(ctx, "repeat the "+what)
	if err == nil && first != second {
		err = Usagef("the passwords do not match: nothing was changed")
	}
	return first, err
}

// ask prints the prompt and returns the answer. It returns early when ctx is done.
func (q *Questions) ask(ctx context.Context, what string, read func() (string, error)) (string, error) {
	if q.terminal != nil {
		_, _ = fmt.Fprintf(q.to, "%s: ", what)
	}
	type answer struct {
		text string
		err  error
	}
	given := make(chan answer, 1)
	go func() {
		text, err := read()
		given <- answer{text, err}
	}()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case a := <-given:
		switch {
		case errors.As(a.err, new(*charset.Error)), !utf8.ValidString(a.text), strings.Contains(a.text, "\x00"):
			return "", Usagef("the %s is not valid UTF-8", what)
		case a.err != nil && !errors.Is(a.err, io.EOF):
			return "", a.err
		case a.text == "" && q.terminal != nil:
			return "", Usagef("no %s entered", what)
		case a.text == "":
			return "", Usagef("standard input has no line for the %s", what)
		}
		return a.text, nil
	}
}

// readLine reads one line without buffering, which leaves the rest for the next prompt.
func readLine(r io.Reader) (string, error) {
	var line []byte
	for one := make([]byte, 1); ; {
		n, err := r.Read(one)
		if n > 0 && one[0] != '\n' {
			line = append(line, one[0])
		}
		if n > 0 && one[0] == '\n' || err != nil || len(line) > maxSecretFile {
			return strings.TrimSuffix(string(line), "\r"), err
		}
	}
}

// maxSecretFile, in bytes, exceeds the size of any password or token.
const maxSecretFile = 64 << 10

// SecretFile reads a file that contains only a password, with or without a trailing newline
// or blank lines. what is the word for the password.
func SecretFile(name, what string) (string, error) {
	b, err := ReadFile(name, maxSecretFile)
	if err != nil {
		return "", Usagef("%w", HideName("cannot open the "+what+" file", err))
	}
	secret, rest := string(b), ""
	if i := strings.IndexAny(secret, "\r\n"); i >= 0 {
		secret, rest = secret[:i], secret[i:]
	}
	switch {
	case strings.TrimSpace(rest) != "":
		return "", Usagef("%s has several lines: expected a password on one line", name)
	case secret == "":
		return "", Usagef("%s is empty: expected a password", name)
	}
	return secret, nil
}

// ReadFile reads a text file of at most the given size, as UTF-8. A larger file is an error, since
// truncating it could change its meaning.
func ReadFile(name string, most int64) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(file, most+1))
	if err := errors.Join(err, file.Close()); err != nil {
		return nil, err
	}
	if int64(len(text)) > most {
		return nil, fmt.Errorf("%s is larger than %s: is it the right file?", name, bytesize.Format(most))
	}
	if text, err = charset.Decode(text); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}
