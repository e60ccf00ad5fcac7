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

// ErrHelp means that the user asked for [Help].
var ErrHelp = stdflag.ErrHelp

// envPrefix is the prefix of etcd's environment variables. Other programs use it too.
const envPrefix = "ETCD_"

// given holds what the user has set, by etcd flag name. An empty value counts as unset.
type given struct {
	text  map[string]string
	label map[string]string // the flag, variable or file key that the user wrote
	// unknown lists the variables and file keys that match no flag.
	unknown []string
}

func (g *given) set(name, label, text string) {
	if text != "" {
		g.text[name], g.label[name] = text, label
	}
}

// get returns a flag's value, or otherwise if it is unset.
func (g *given) get(name, otherwise string) string {
	if text, ok := g.text[name]; ok {
		return text
	}
	return otherwise
}

func (g *given) has(name string) bool { return g.text[name] != "" }

// on reports whether a boolean flag is true. Its value has already been validated.
func (g *given) on(name string) bool {
	on, _ := strconv.ParseBool(g.text[name])
	return on
}

// invalid returns a usage error about a flag.
func (g *given) invalid(name, format string, args ...any) error {
	if !g.has(name) {
		return cmdline.Usagef("--%s: "+format, append([]any{name}, args...)...)
	}
	return cmdline.Usagef("%s %q: "+format, append([]any{g.label[name], g.text[name]}, args...)...)
}

// labelOf returns a flag's name as the user wrote it.
func (g *given) labelOf(name string) string { return cmp.Or(g.label[name], "--"+name) }

// read parses all sources. As in etcd, a configuration file replaces flags and variables.
func read(args, environ []string) (*given, error) {
	g := &given{text: map[string]string{}, label: map[string]string{}}
	g.readEnviron(environ)
	if err := g.readFlags(args); err != nil {
		return nil, err
	}
	if file := g.text["config-file"]; file != "" && !g.on("version") {
		whole := &given{text: map[string]string{}, label: map[string]string{}}
		if err := whole.readFile(file); err != nil {
			return nil, g.invalid("config-file", "%w", err)
		}
		g = whole
	}
	for _, name := range slices.Sorted(maps.Keys(g.text)) {
		if _, err := strconv.ParseBool(g.text[name]); known[name] && err != nil {
			return nil, g.invalid(name, "must be true or false")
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
		flag = currentName(strings.ToLower(strings.ReplaceAll(flag, "_", "-")))
		if _, ok := known[flag]; !ok || flag == "version" {
			g.unknown = append(g.unknown, name)
			continue
		}
		g.set(flag, name, text)
	}
	slices.Sort(g.unknown)
}

func (g *given) readFlags(args []string) error {
	set := stdflag.NewFlagSet("etcd", stdflag.ContinueOnError)
	set.SetOutput(io.Discard)
	for name := range known {
		set.Var(&argument{g, name}, name, "")
		set.Var(&argument{g, name}, experimental+name, "")
	}
	err := set.Parse(args)
	switch {
	case errors.Is(err, ErrHelp):
		return err
	case err != nil:
		return explain(err)
	case set.NArg() > 0 && (set.Arg(0) == "gateway" || set.Arg(0) == "grpc-proxy"):
		return cmdline.Usagef("there is no etcd %s here: each node forwards requests itself", set.Arg(0))
	case set.NArg() > 0:
		return cmdline.Usagef("%q is not a flag: keyval etcd takes only flags; set the directory with --data-dir", set.Arg(0))
	}
	return nil
}

// explain rewords an error of the flag package, whose errors have no types, only texts.
func explain(err error) error {
	if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok {
		return cmdline.Usagef("there is no flag --%s%s; keyval etcd -h lists them", name, cmdline.DidYouMean(name, slices.Sorted(maps.Keys(known))))
	}
	if name, ok := strings.CutPrefix(err.Error(), "flag needs an argument: -"); ok {
		return cmdline.Usagef("--%s needs a value: use --%s=VALUE", name, name)
	}
	return cmdline.Usagef("%w", err)
}

// An argument is the flag.Value that stores one flag.
type argument struct {
	to   *given
	name string
}

// String implements flag.Value.
func (a *argument) String() string { return "" }

// Set implements flag.Value. An empty value unsets what a variable has set.
func (a *argument) Set(text string) error {
	delete(a.to.text, a.name)
	a.to.set(a.name, "--"+a.name, text)
	return nil
}

// IsBoolFlag reports whether the flag may appear without a value.
func (a *argument) IsBoolFlag() bool { return known[a.name] }

// experimental is the prefix that some flags had in earlier releases.
const experimental = "experimental-"

// currentName returns a flag's name without that prefix.
func currentName(name string) string { return strings.TrimPrefix(name, experimental) }

// known maps the name of every flag to whether it is boolean.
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

// maxFile limits the size of a configuration file, in bytes.
const maxFile = 1 << 20

// sections maps the keys in each section of the file to flag names.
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

// nanoseconds lists the durations that the file gives as bare numbers.
var nanoseconds = map[string]bool{"watch-progress-notify-interval": true}

// readFile reads a configuration file. As in etcd, unknown keys are not an error.
func (g *given) readFile(name string) error {
	text, err := cmdline.ReadFile(name, maxFile)
	if err != nil {
		return err
	}
	var all map[string]any
	if err := yaml.Unmarshal(text, &all); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(all)) { // for deterministic messages
		value := all[key]
		renamed, isSection := sections[key]
		if !isSection {
			g.setFrom(name, key, currentName(key), value)
			continue
		}
		part, ok := value.(map[string]any)
		if !ok && value != nil {
			return fmt.Errorf("%s is not a mapping of names to values", key)
		}
		for _, inner := range slices.Sorted(maps.Keys(part)) {
			g.setFrom(name, key+"."+inner, renamed[inner], part[inner])
		}
	}
	return nil
}

func (g *given) setFrom(file, key, flag string, value any) {
	if _, ok := known[flag]; !ok {
		g.unknown = append(g.unknown, key)
		return
	}
	text := flagValue(value)
	if _, isNumber := value.(int); isNumber && nanoseconds[flag] {
		text += "ns"
	}
	g.set(flag, key+" in "+file, text)
}

// flagValue formats a YAML value as the value of a flag.
func flagValue(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case []any:
		all := make([]string, len(v))
		for i := range v {
			all[i] = flagValue(v[i])
		}
		return strings.Join(all, ",")
	}
	return fmt.Sprint(value)
}
