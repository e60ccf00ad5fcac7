package etcdflags

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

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
var nanoseconds = map[string]bool{
	"watch-progress-notify-interval": true,
	"grpc-keepalive-min-time":        true, "grpc-keepalive-interval": true, "grpc-keepalive-timeout": true,
}

// oldBooleans are those of YAML 1.1, which etcd reads, in addition to true and false.
var oldBooleans = map[string]string{"y": "true", "yes": "true", "on": "true", "n": "false", "no": "false", "off": "false"}

// readFile reads a configuration file. As in etcd, unknown keys are not an error.
func (g *given) readFile(name string) error {
	text, err := cmdline.ReadFile(name, maxFile)
	if err != nil {
		return err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(text, &document); err != nil {
		return err
	}
	relax(&document)
	var all map[string]any
	if err := document.Decode(&all); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(all)) { // for deterministic messages
		value := all[key]
		renamed, isSection := sections[key]
		if !isSection {
			g.setFrom(name, key, key, value)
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

// relax rewrites a document to what etcd makes of it: the case of a key does not matter, the last
// of equal keys wins, and a date is a string.
func relax(n *yaml.Node) {
	for _, child := range n.Content {
		relax(child)
	}
	if n.Tag == "!!timestamp" {
		n.Tag = "!!str"
	}
	if n.Kind != yaml.MappingNode {
		return
	}
	var pairs []*yaml.Node
	places := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key := pair[0]
		if key.Kind == yaml.ScalarNode && key.Tag != "!!merge" {
			key.Tag, key.Value = "!!str", strings.ToLower(key.Value)
		}
		if i, seen := places[key.Value]; seen {
			copy(pairs[i:], pair)
			continue
		}
		places[key.Value], pairs = len(pairs), append(pairs, pair...)
	}
	n.Content = pairs
}

func (g *given) setFrom(file, key, name string, value any) {
	flag := currentName(name)
	isSwitch, ok := known[flag]
	if !ok || flag == "version" {
		g.unknown = append(g.unknown, key)
		return
	}
	text := flagValue(value)
	if _, isText := value.(string); !isText && text != "" && nanoseconds[flag] {
		text += "ns"
	}
	if word := oldBooleans[strings.ToLower(text)]; isSwitch && word != "" {
		text = word
	}
	g.setStored(name, key+" in "+file, text)
}

// flagValue formats a YAML value as the value of a flag.
func flagValue(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case float64: // templates write large numbers with an exponent
		return strconv.FormatFloat(v, 'f', -1, 64)
	case []any:
		all := make([]string, len(v))
		for i := range v {
			all[i] = flagValue(v[i])
		}
		return strings.Join(all, ",")
	}
	return fmt.Sprint(value)
}
