package embedded

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/core/httpapi"
)

// parseFlags gives c.Flags to flags, which must have no values yet.
func (c *Config) parseFlags(flags *server.Flags) error {
	set := flag.NewFlagSet("", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	var names []string
	for _, s := range flags.Settings() {
		if err := s.Apply(set); err != nil {
			return err
		}
		names = append(names, "-"+s.Name)
	}
	if err := set.Parse(c.Flags); err != nil {
		name, unknown := strings.CutPrefix(err.Error(), "flag provided but not defined: ")
		switch name, _, spaced := strings.Cut(name, " "); {
		case unknown && spaced:
			return fmt.Errorf("in Flags, %s is followed by a space: write %[1]s=VALUE, or give each word its own element", name)
		case unknown:
			return fmt.Errorf("in Flags, %s is not a flag of a node%s: see keyval serve -h", name, cmdline.DidYouMean(name, names))
		}
		return fmt.Errorf("in Flags: %w: see keyval serve -h", err)
	}
	if set.NArg() > 0 { // it is not quoted, because it may be a secret
		return fmt.Errorf("in Flags, the element at index %d is not a flag: write -NAME or -NAME=VALUE", len(c.Flags)-set.NArg())
	}
	var errs []error
	for _, s := range flags.Settings() {
		if why := c.refusal(s); s.Given() && why != "" {
			errs = append(errs, fmt.Errorf("in Flags, -%s %s", s.Name, why))
		}
	}
	return errors.Join(errs...)
}

// refusal returns why Flags must not have s, or "".
func (c *Config) refusal(s *cmdline.Setting) string {
	for _, f := range c.fields("", "") {
		if f.flag == s.Name {
			return "has a field of its own: set " + f.name
		}
	}
	if s.Conflicts() {
		return "is given twice, with different values: give it once"
	}
	switch s.Name {
	case "inmem":
		return "has a field of its own: set InMemory"
	case "log-level", "log-format":
		return "has no effect on an embedded node: set Logger"
	case "trace-endpoint", "trace-ratio":
		return "needs traces, which only the keyval program has: omit it"
	case "pprof":
		return "needs profiles, which only the keyval program has: serve net/http/pprof in your own"
	case "metrics-addr", "metrics-prefixes":
		if c.Metrics == nil {
			return "needs the metrics: set Metrics to the result of keyvalmetrics.New"
		}
	case "join-token-file":
		if c.JoinToken != "" {
			return "conflicts with JoinToken: omit one of them"
		}
	case "forward":
		if s.Text() != httpapi.Proxy.String() {
			return "must be proxy, because the node's client reaches the leader through it: omit it"
		}
	}
	return ""
}
