//go:build linux && long

package operator

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// result is what a command printed, and how it exited.
type result struct {
	line, output string
	code         int // -1 if it was killed
}

func (r result) String() string {
	return fmt.Sprintf("%s\nexited with %d:\n%s", r.line, r.code, r.output)
}

// clientEnv returns the environment of a command that connects to c.
func (c *cluster) clientEnv() []string {
	return append(slices.Clone(c.env), "KEYVAL_ENDPOINTS="+strings.Join(c.endpoints(), ","), "KEYVAL_TOKEN="+c.token)
}

// runFor runs a line in a shell whose commands connect to c, and kills it after limit.
func (c *cluster) runFor(limit time.Duration, line string) result {
	ctx, cancel := context.WithTimeout(c.t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+line)
	cmd.Dir, cmd.WaitDelay = c.dir, time.Second
	cmd.Env = c.clientEnv()
	output, _ := cmd.CombinedOutput() // the exit code says how it ended
	r := result{line, string(output), cmd.ProcessState.ExitCode()}
	c.record("%s$ %s\n%s[exit %d]", c.name, line, output, r.code)
	c.noteAnnounced(r)
	return r
}

func (c *cluster) run(format string, a ...any) result {
	r := c.runFor(patience, fmt.Sprintf(format, a...))
	if r.code < 0 || strings.Contains(r.output, "\ngoroutine ") {
		c.fail("a command hung or crashed: %v", r)
	}
	return r
}

// interrupt runs a command and kills it, at a random time at which it is probably running.
func (c *cluster) interrupt(format string, a ...any) result {
	return c.runFor(time.Duration(10+c.rand.IntN(150))*time.Millisecond, fmt.Sprintf(format, a...))
}

// attempts is how often a command is tried. On a busy machine, an election can make any of them fail.
const attempts = 5

// retry calls try until it returns true, and returns that result.
func (c *cluster) retry(want string, try func() (result, bool)) result {
	for n := 1; ; n++ {
		r, ok := try()
		if ok {
			return r
		}
		if n == attempts {
			c.fail("want %s, but %v", want, r)
		}
		c.t.Logf("trying again: %v", r)
		time.Sleep(time.Duration(n) * time.Second)
	}
}

// succeed runs a command that must succeed.
func (c *cluster) succeed(format string, a ...any) result {
	return c.retry("success", func() (result, bool) {
		r := c.run(format, a...)
		return r, r.code == 0
	})
}

// refuse runs a command that must fail with a message that matches reason.
func (c *cluster) refuse(reason, format string, a ...any) result {
	return c.retry("a refusal that matches "+reason, func() (result, bool) {
		r := c.run(format, a...)
		if r.code == 0 {
			c.fail("a command was not refused: %v", r)
		}
		return r, regexp.MustCompile(reason).MatchString(r.output)
	})
}

// find returns the first group of the last match of pattern in text, or "".
func find(pattern, text string) string {
	all := regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1)
	if all == nil {
		return ""
	}
	return all[len(all)-1][1]
}

// number returns the number that pattern finds in a command's output.
func (c *cluster) number(pattern string, r result) uint64 {
	n, err := strconv.ParseUint(find(pattern, r.output), 10, 64)
	if err != nil {
		c.fail("want output that matches %s, but %v", pattern, r)
	}
	return n
}

// advice returns the last command with this verb that text recommends, or "". Within a sentence, a
// command ends before the first word that is not a flag, a path, an address or a placeholder.
func advice(verb, text string) string {
	if line := find(`(?m)^ +(keyval `+verb+` .*)$`, text); line != "" {
		return line
	}
	const argument = `(?:-[a-z]|/|(?:https?://)?127\.)[\w=.:,/-]*|[A-Z]{3,}\b`
	return strings.TrimRight(find(`(keyval `+verb+`(?: (?:`+argument+`))*)`, text), ".,:")
}
