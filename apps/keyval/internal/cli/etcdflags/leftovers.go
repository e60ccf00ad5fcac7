package etcdflags

import (
	"log/slog"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
)

// removed lists the flags that etcd 3.7 no longer uses. It ignores their variables and their keys
// in a file, and also those with the prefix "experimental-". So units and charts still have them.
var removed = []string{
	"debug", "discovery", "enable-v2", "enable-v2v3", "proxy",
	"initial-corrupt-check", "compact-hash-check-enabled", "enable-lease-checkpoint", "enable-lease-checkpoint-persist",
	"txn-mode-write-with-shared-buffer", "stop-grpc-service-on-defrag", "set-member-localaddr",
}

// setStored sets a flag from a variable or a file, where its name may have the prefix experimental.
func (g *given) setStored(name, label, text string) {
	flag := currentName(name)
	if text == "" || flag != name && g.has(flag) && !g.leftover[flag] {
		return // the current name wins
	}
	g.set(flag, label, text)
	g.leftover[flag] = flag != name || slices.Contains(removed, flag)
}

// dropLeftovers unsets what etcd would ignore, and keyval would reject.
func (g *given) dropLeftovers() {
	for _, name := range slices.Sorted(maps.Keys(g.text)) {
		_, notBool := strconv.ParseBool(g.text[name])
		switch {
		case !g.leftover[name], name == "discovery" && g.foundsAlone():
			continue
		case known[name] && notBool != nil:
			g.unknown = append(g.unknown, strings.Fields(g.label[name])[0])
		case g.refuses(name):
			g.dropped = append(g.dropped, name)
		default:
			continue
		}
		delete(g.text, name)
	}
}

// foundsAlone reports whether the node has neither data nor peers. Without discovery, each such node
// would create a cluster of its own.
func (g *given) foundsAlone() bool {
	files, _ := os.ReadDir(g.get("data-dir", g.get("name", "default")+".etcd")) // it may not exist
	return !g.has("initial-cluster") && !slices.ContainsFunc(files, func(f os.DirEntry) bool {
		return f.Name() == "member" || f.Name() == "keyval.json"
	})
}

func (g *given) warnOfLeftovers(log *slog.Logger) {
	for _, name := range g.dropped {
		log.Warn("ignoring a setting of an earlier etcd release, as etcd 3.7 does", "name", g.label[name], "reason", refused[name].instead)
	}
}
