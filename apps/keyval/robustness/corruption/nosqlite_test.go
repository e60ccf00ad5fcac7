//go:build race || !long

package corruption

import "github.com/forkbikash/keyval/logstore"

var more map[string]logstore.Opener
