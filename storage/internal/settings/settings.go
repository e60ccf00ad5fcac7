// Package settings parses the text after the colon in -log-store=name:arg: a
// comma-separated list of key=value.
package settings

import (
	"fmt"
	"strings"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/bytesize"
)

// Setting is one key that a store understands.
type Setting struct {
	Key  string
	Form string // the accepted values, as shown to the user
	Set  func(value string) error
}

// Parse passes each key=value in arg to its setting. Any error is a [logstore.ArgError]
// that lists all settings the named store accepts.
func Parse(store, arg string, known ...Setting) error {
	if arg == "" {
		return nil
	}
	seen := make(map[string]bool)
	for pair := range strings.SplitSeq(arg, ",") {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return refuse(store, pair, "is not key=value", known)
		}
		setting := find(known, key)
		switch {
		case setting == nil:
			return refuse(store, pair, "is unknown", known)
		case seen[key]:
			return refuse(store, pair, "is given twice", known)
		}
		seen[key] = true
		if err := setting.Set(value); err != nil {
			return refuse(store, pair, err.Error(), known)
		}
	}
	return nil
}

func find(known []Setting, key string) *Setting {
	for i := range known {
		if known[i].Key == key {
			return &known[i]
		}
	}
	return nil
}

func refuse(store, pair, why string, known []Setting) error {
	if len(known) == 0 {
		return argError("%s setting %q %s; it takes no settings", store, pair, why)
	}
	forms := make([]string, len(known))
	for i, s := range known {
		forms[i] = s.Key + "=" + s.Form
	}
	return argError("%s setting %q %s; it takes %s", store, pair, why, strings.Join(forms, ", "))
}

func argError(format string, a ...any) error {
	return &logstore.ArgError{Reason: fmt.Sprintf(format, a...)}
}

// Bool is a setting that takes true or false.
func Bool(key string, to *bool) Setting {
	return Setting{Key: key, Form: "true|false", Set: func(value string) error {
		switch value {
		case "true":
			*to = true
		case "false":
			*to = false
		default:
			return fmt.Errorf("is neither true nor false")
		}
		return nil
	}}
}

// Size is a setting that takes a number of bytes from low to high.
func Size(key string, low, high int64, to *int64) Setting {
	form := fmt.Sprintf("SIZE (%s to %s)", bytesize.Exact(low), bytesize.Exact(high))
	return Setting{Key: key, Form: form, Set: func(value string) error {
		n, err := bytesize.Parse(value)
		if err != nil {
			return fmt.Errorf("is not a size: %w", err)
		}
		if n < low || n > high {
			return fmt.Errorf("is out of range")
		}
		*to = n
		return nil
	}}
}
