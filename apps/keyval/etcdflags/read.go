package etcdflags

import (
	"cmp"
	"errors"
	stdflag "flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
)

// ErrHelp says that somebody wants to read [Help].
var ErrHelp = stdflag.ErrHelp

// envPrefix is what the variables of etcd begin with. Other programs have some, too.
const envPrefix = "ETCD_"

// given is what the user has set, by the names of etcd's flags. What is empty counts as not set.
type given struct {
	text  map[string]string
	label map[string]string // how the user has given it
	// strangers are variables and names in a file that no flag has.
	strangers []string
}

func (g *given) set(name, label, text string) {
	if text != "" {
		g.text[name], g.label[name] = text, label
	}
}

// get returns what was given, or else what counts then.
func (g *given) get(name, otherwise string) string {
	if text, ok := g.text[name]; ok {
		return text
	}
	return otherwise
}

func (g *given) has(name string) bool { return g.text[name] != "" }

// on says whether a switch is on. Its text was checked.
func (g *given) on(name string) bool {
	on, _ := strconv.ParseBool(g.text[name])
	return on
}

// wrong is an error about what was given as name.
func (g *given) wrong(name, format string, args ...any) error {
	if !g.has(name) {
		return cmdline.Usagef("--%s: "+format, append([]any{name}, args...)...)
	}
	return cmdline.Usagef("%s %q: "+format, append([]any{g.label[name], g.text[name]}, args...)...)
}

// labelOf is how the user knows a flag.
func (g *given) labelOf(name string) string { return cmp.Or(g.label[name], "--"+name) }

// read finds out what the user wants. A configuration file is in place of all else, as with etcd.
func read(args, environ []string) (*given, error) {
	g := &given{text: map[string]string{}, label: map[string]string{}}
	g.readEnviron(environ)
	if err := g.readFlags(args); err != nil {
		return nil, err
	}
	if file := g.text["config-file"]; file != "" && !g.on("version") {
		whole := &given{text: map[string]string{}, label: map[string]string{}}
		if err := whole.readFile(file); err != nil {
			return nil, g.wrong("config-file", "%w", err)
		}
		g = whole
	}
	for _, name := range slices.Sorted(maps.Keys(g.text)) {
		if _, err := strconv.ParseBool(g.text[name]); known[name] && err != nil {
			return nil, g.wrong(name, "write true or false")
		}
	}
	return g, nil
}

func (g *given) readEnviron(environ []string) {
	for _, variable := range environ {
		name, text, _ := strings.Cut(variable, "=")
		flag, isOurs := strings.CutPrefix(name, envPrefix)
		if !isOurs {
			continue
		}
		flag = present(strings.ToLower(strings.ReplaceAll(flag, "_", "-")))
		if _, ok := known[flag]; !ok || flag == "version" {
			g.strangers = append(g.strangers, name)
			continue
		}
		g.set(flag, name, text)
	}
	slices.Sort(g.strangers)
}

func (g *given) readFlags(args []string) error {
	set := stdflag.NewFlagSet("etcd", stdflag.ContinueOnError)
	set.SetOutput(io.Discard)
	for name := range known {
		set.Var(&word{g, name}, name, "")
		set.Var(&word{g, name}, experimental+name, "")
	}
	err := set.Parse(args)
	switch {
	case errors.Is(err, ErrHelp):
		return err
	case err != nil:
		return explain(err)
	case set.NArg() > 0 && (set.Arg(0) == "gateway" || set.Arg(0) == "grpc-proxy"):
		return cmdline.Usagef("there is no etcd %s here: each node passes on what is not for itself", set.Arg(0))
	case set.NArg() > 0:
		return cmdline.Usagef("%q is no flag: keyval etcd takes flags alone, and --data-dir has the directory", set.Arg(0))
	}
	return nil
}

// explain says what the flag package could not parse. Its errors have no types, only texts.
func explain(err error) error {
	if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok {
		return cmdline.Usagef("there is no flag --%s%s; keyval etcd -h lists them", name, cmdline.DidYouMean(name, slices.Sorted(maps.Keys(known))))
	}
	if name, ok := strings.CutPrefix(err.Error(), "flag needs an argument: -"); ok {
		return cmdline.Usagef("--%s needs a value: write --%s=VALUE", name, name)
	}
	return cmdline.Usagef("%w", err)
}

// A word takes what stands behind a flag.
type word struct {
	to   *given
	name string
}

// String implements flag.Value.
func (w *word) String() string { return "" }

// Set implements flag.Value. An empty text undoes what a variable says.
func (w *word) Set(text string) error {
	delete(w.to.text, w.name)
	w.to.set(w.name, "--"+w.name, text)
	return nil
}

// IsBoolFlag says that the flag may stand without a value.
func (w *word) IsBoolFlag() bool { return known[w.name] }

// experimental is what the names of some flags began with in earlier releases.
const experimental = "experimental-"

// present is the name that a flag has now.
func present(name string) string { return strings.TrimPrefix(name, experimental) }

// known has all flags by their names, and whether each is a switch.
var known = func() map[string]bool {
	all := map[string]bool{}
	for _, g := range groups {
		for _, f := range g.flags {
			all[f.name] = f.arg == ""
		}
	}
	for _, name := range unusedSwitches {
		all[name] = true
	}
	for _, name := range unusedValues {
		all[name] = false
	}
	for name, r := range refused {
		all[name] = r.isSwitch
	}
	return all
}()

// maxFile bounds a configuration file, in bytes.
const maxFile = 1 << 20

// sections are parts of the file whose names the flags have otherwise.
var sections = map[string]map[string]string{
	"client-transport-security": {
		"cert-file": "cert-file", "key-file": "key-file", "trusted-ca-file": "trusted-ca-file",
		"client-cert-auth": "client-cert-auth", "auto-tls": "auto-tls",
		"client-cert-file": "client-cert-file", "client-key-file": "client-key-file",
		"client-crl-file": "client-crl-file", "allowed-hostname": "client-cert-allowed-hostname",
	},
	"peer-transport-security": {
		"cert-file": "peer-cert-file", "key-file": "peer-key-file", "trusted-ca-file": "peer-trusted-ca-file",
		"client-cert-auth": "peer-client-cert-auth", "auto-tls": "peer-auto-tls",
		"client-cert-file": "peer-client-cert-file", "client-key-file": "peer-client-key-file",
		"client-crl-file": "peer-crl-file", "allowed-cn": "peer-cert-allowed-cn",
		"allowed-hostname": "peer-cert-allowed-hostname", "skip-client-san-verification": "peer-skip-client-san-verification",
	},
	"discovery-config": {"discovery-endpoints": "discovery-endpoints", "discovery-token": "discovery-token"},
	"socket-options":   {"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"},
}

// nanoseconds are times that the file has as bare numbers.
var nanoseconds = map[string]bool{"watch-progress-notify-interval": true}

// readFile takes what a configuration file sets. As with etcd, names that nobody knows do no harm.
func (g *given) readFile(name string) error {
	text, err := cmdline.ReadFile(name, maxFile)
	if err != nil {
		return err
	}
	var all map[string]any
	if err := yaml.Unmarshal(text, &all); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(all)) { // so that the same is told each time
		value := all[key]
		renamed, isSection := sections[key]
		if !isSection {
			g.setFrom(name, key, present(key), value)
			continue
		}
		part, ok := value.(map[string]any)
		if !ok && value != nil {
			return fmt.Errorf("%s is no list of names with values", key)
		}
		for _, inner := range slices.Sorted(maps.Keys(part)) {
			g.setFrom(name, key+"."+inner, renamed[inner], part[inner])
		}
	}
	return nil
}

func (g *given) setFrom(file, key, flag string, value any) {
	if _, ok := known[flag]; !ok {
		g.strangers = append(g.strangers, key)
		return
	}
	text := written(value)
	if _, isNumber := value.(int); isNumber && nanoseconds[flag] {
		text += "ns"
	}
	g.set(flag, key+" in "+file, text)
}

// written is a value as a flag has it.
func written(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case []any:
		all := make([]string, len(v))
		for i := range v {
			all[i] = written(v[i])
		}
		return strings.Join(all, ",")
	}
	return fmt.Sprint(value)
}
