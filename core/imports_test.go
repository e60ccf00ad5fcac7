package core_test

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const keyval = "github.com/forkbikash/keyval/"

type listed struct {
	ImportPath                         string
	Imports, TestImports, XTestImports []string
	Deps                               []string
}

// list returns the go command's description of the module's packages.
func list(t *testing.T) []listed {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Imports,TestImports,XTestImports,Deps", "./...")
	out, err := cmd.Output()
	if err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			t.Fatalf("%s: %v\n%s", cmd, err, exit.Stderr)
		}
		t.Fatal(err)
	}
	var packages []listed
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
	if len(packages) == 0 {
		t.Fatal("go list found no package")
	}
	return packages
}

func within(path, root string) bool {
	root = strings.TrimSuffix(root, "/")
	return path == root || strings.HasPrefix(path, root+"/")
}

// A node is given its log store and its transport, so core must not depend on any engine, even
// indirectly.
func TestImportsNoEngine(t *testing.T) {
	banned := []string{
		"github.com/boltdb/bolt",
		"github.com/cockroachdb/pebble",
		"github.com/hashicorp/raft-boltdb",
		"github.com/hashicorp/raft-wal",
		"go.etcd.io/bbolt",
		"google.golang.org/grpc",
	}
	for _, p := range list(t) {
		for _, dep := range p.Deps {
			if slices.ContainsFunc(banned, func(root string) bool { return within(dep, root) }) {
				t.Errorf("%s depends on %s", p.ImportPath, dep)
			}
		}
	}
}

// Of keyval's other modules, core knows the wire types, where HTTP or an error's code is, and the contract, the
// guard and the checksums of transports. The tests of the HTTP API also run the Go client.
func TestImportsOfKeyval(t *testing.T) {
	const api = keyval + "client/api"
	known := map[string][]string{
		keyval + "core/node":                      {api, keyval + "rafttransport"},
		keyval + "core/node/internal/members":     {api},
		keyval + "core/httpapi":                   {api},
		keyval + "core/leaderlink":                {api},
		keyval + "core/service":                   {api},
		keyval + "core/httpapi/internal/opstream": {api},
		keyval + "core/node/internal/raftguard":   {keyval + "transport/guard"},
		keyval + "core/internal/checkedstream":    {api, keyval + "transport/checksum"},
	}
	for _, p := range list(t) {
		for _, path := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
			ours := within(path, keyval) && !within(path, keyval+"core")
			testsClient := p.ImportPath == keyval+"core/httpapi" && path == keyval+"client" && !slices.Contains(p.Imports, path)
			if ours && !testsClient && !slices.ContainsFunc(known[p.ImportPath], func(root string) bool { return within(path, root) }) {
				t.Errorf("%s imports %s", p.ImportPath, path)
			}
		}
	}
}

// What several APIs over a node share knows none of them, and none of the others. Watches
// need no HTTP either.
func TestSharedPartsStandAlone(t *testing.T) {
	shared := []string{keyval + "core/leaderlink", keyval + "core/httpapi/internal/opstream", keyval + "core/watch"}
	for _, p := range list(t) {
		if !slices.Contains(shared, p.ImportPath) {
			continue
		}
		banned := append([]string{keyval + "core/httpapi"}, shared...)
		if p.ImportPath == keyval+"core/watch" {
			banned = append(banned, "net/http", keyval+"core/node")
		}
		for _, dep := range p.Deps {
			if slices.Contains(banned, dep) {
				t.Errorf("%s depends on %s", p.ImportPath, dep)
			}
		}
	}
}

// The service is below every API.
func TestServiceImportsNoAPI(t *testing.T) {
	all := list(t)
	i := slices.IndexFunc(all, func(p listed) bool { return p.ImportPath == keyval+"core/service" })
	if i < 0 {
		t.Fatal("go list did not find core/service")
	}
	for _, dep := range all[i].Deps {
		if within(dep, keyval+"core/httpapi") {
			t.Errorf("core/service depends on %s", dep)
		}
	}
}

// A component of the node declares what it needs. Neither it nor its tests use a node, a running Raft or
// another component.
func TestComponentsStandAlone(t *testing.T) {
	components := []string{keyval + "core/node/internal/expiry", keyval + "core/internal/inflight", keyval + "core/node/internal/members", keyval + "core/node/internal/purge", keyval + "core/node/internal/reach"}
	banned := append([]string{keyval + "core/node", keyval + "core/node/internal/raftguard"}, components...)
	all := list(t)
	for _, component := range components {
		i := slices.IndexFunc(all, func(p listed) bool { return p.ImportPath == component })
		if i < 0 {
			t.Fatalf("go list did not find %s", component)
		}
		for _, dep := range slices.Concat(all[i].Deps, all[i].TestImports, all[i].XTestImports) {
			if dep != component && slices.Contains(banned, dep) {
				t.Errorf("%s depends on %s", component, dep)
			}
		}
	}
}
