package guard

import (
	"path/filepath"
	"reflect"
	"strings"

	"github.com/hashicorp/raft"
)

// hasVerifier reports whether s is or wraps raft-wal's verifier.
func hasVerifier(s raft.LogStore) bool {
	return findLayer(reflect.ValueOf(s), maxLayers, func(layer reflect.Value) (found, descend bool) {
		return layer.Type().PkgPath() == "github.com/hashicorp/raft-wal/verifier", true
	})
}

// isBuiltin reports whether s is one of keyval's stores, with no wrappers but keyval's.
func isBuiltin(s raft.LogStore) bool {
	return findLayer(reflect.ValueOf(s), maxLayers, func(layer reflect.Value) (found, descend bool) {
		switch strings.TrimPrefix(layer.Type().PkgPath(), "github.com/forkbikash/keyval/") {
		case "storage/boltstore", "storage/walstore", "storage/pebblestore", "storage/sqlitestore":
			return true, false
		case "storage/stall", "storage/shadow", "storage/internal/optional":
			return false, true
		}
		return false, false
	})
}

// hasGuard reports whether s is or wraps a store that [Opener] has guarded in dir.
func hasGuard(s raft.LogStore, dir string) bool {
	return findLayer(reflect.ValueOf(s), maxLayers, func(layer reflect.Value) (found, descend bool) {
		return layer.Type() == reflect.TypeFor[checkedLog]() && filepath.Clean(layer.FieldByName("dir").String()) == filepath.Clean(dir), true
	})
}

// maxLayers ends a cycle of wrappers.
const maxLayers = 16

// findLayer passes a store, and those that it wraps, to visit until that
// finds one. A wrapper has no method that returns what it wraps, so this follows the fields
// that hold a log store.
func findLayer(v reflect.Value, depth int, visit func(layer reflect.Value) (found, descend bool)) bool {
	for v.Kind() == reflect.Interface || v.Kind() == reflect.Pointer {
		v = v.Elem()
	}
	if v.Kind() != reflect.Struct || depth == 0 {
		return false
	}
	if found, descend := visit(v); found || !descend {
		return found
	}
	logStore := reflect.TypeFor[raft.LogStore]()
	for _, field := range v.Fields() {
		t := field.Type()
		if (t.Implements(logStore) || reflect.PointerTo(t).Implements(logStore)) && findLayer(field, depth-1, visit) {
			return true
		}
	}
	return false
}
