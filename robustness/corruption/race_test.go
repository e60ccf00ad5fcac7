//go:build race

package corruption

import "github.com/forkbikash/keyval/logstore"

var more map[string]logstore.Opener
