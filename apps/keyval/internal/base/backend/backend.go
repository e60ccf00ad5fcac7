// Package backend is the table of a program's log stores and transports. It links none of them.
package backend

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
)

// A Table maps the names that -log-store and -transport accept to backends.
type Table struct {
	LogStores  map[string]logstore.Opener
	Transports map[string]rafttransport.Opener
}

// InMemory names the log store of a node that writes nothing to disk. Such a node has no data
// directory, whichever opener has this name.
const InMemory = "inmem"

// A Choice is a name in a [Table], and the argument after the colon.
type Choice struct{ Name, Arg string }

// ParseLogStore returns a parser for NAME[:ARG]. Its error lists the valid names.
func (t Table) ParseLogStore(to *Choice) func(string) error {
	return parse(to, "log store", t.LogStores)
}

// ParseTransport is like [Table.ParseLogStore].
func (t Table) ParseTransport(to *Choice) func(string) error {
	return parse(to, "transport", t.Transports)
}

func parse[O any](to *Choice, kind string, openers map[string]O) func(string) error {
	return func(s string) error {
		name, arg, _ := strings.Cut(s, ":")
		if _, ok := openers[name]; !ok {
			names := slices.Sorted(maps.Keys(openers))
			return fmt.Errorf("there is no %s %q: use one of %s%s",
				kind, name, strings.Join(names, ", "), cmdline.DidYouMean(name, names))
		}
		*to = Choice{Name: name, Arg: arg}
		return nil
	}
}

// TrySettings validates a log store's argument by opening the store read-only in an empty
// directory. That is expected to fail, so only an error about the argument is returned.
func (t Table) TrySettings(logStore Choice) error {
	if logStore.Arg == "" {
		return nil
	}
	dir, err := os.MkdirTemp("", "keyval-")
	if err != nil {
		return nil // opening the real store will report a bad argument
	}
	defer os.RemoveAll(dir) //nolint:errcheck // it is the system's temporary directory
	store, err := t.LogStores[logStore.Name](dir, logstore.Options{Arg: logStore.Arg, ReadOnly: true})
	if err == nil {
		return store.Close()
	}
	if errors.As(err, new(*logstore.ArgError)) {
		return err
	}
	return nil
}

const module = "github.com/forkbikash/keyval/"

// The names of keyval's own backends, by the name of the function that opens them.
var (
	ownLogStores = map[string]string{
		module + "storage/boltstore.Open":   "bolt",
		module + "storage/memstore.Open":    InMemory,
		module + "storage/pebblestore.Open": "pebble",
		module + "storage/walstore.Open":    "wal",
	}
	ownTransports = map[string]string{
		module + "transport/grpctransport.Open": "grpc",
		module + "transport/tcp.Open":           "tcp",
		module + "transport/tcp.OpenTLS":        "tls",
	}
)

func funcName(f any) string { return runtime.FuncForPC(reflect.ValueOf(f).Pointer()).Name() }

// LogStoreName returns the name of one of keyval's log stores, or "" for any other.
func LogStoreName(open logstore.Opener) string { return ownLogStores[funcName(open)] }

// TransportName returns the name of one of keyval's transports, or "" for any other.
func TransportName(open rafttransport.Opener) string { return ownTransports[funcName(open)] }

// IsBuiltin reports whether a log store in t is a built-in one, which keyval's tests check against
// every rule.
func (t Table) IsBuiltin(logStore string) bool {
	return logStore != "" && LogStoreName(t.LogStores[logStore]) == logStore
}

// DefaultLogStore returns the log store of a new data directory if -log-store names none. It is
// "wal", or "bolt" on Windows, in a table without "wal", and in a table that overrides only "bolt".
func (t Table) DefaultLogStore() string { return t.defaultLogStore(runtime.GOOS) }

func (t Table) defaultLogStore(goos string) string {
	switch {
	case goos == "windows": // raft-wal syncs directories, which Windows refuses
		return "bolt"
	case t.LogStores["wal"] == nil:
		return "bolt"
	case t.LogStores["bolt"] != nil && !t.IsBuiltin("bolt") && t.IsBuiltin("wal"):
		// Programs override "bolt" to replace the default, for example with a store that encrypts.
		return "bolt"
	}
	return "wal"
}
