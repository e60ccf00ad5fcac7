package leaderlink

import (
	"bytes"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

// HeaderCredential accompanies [api.HeaderUser], and identifies the credential that the follower has
// checked.
const HeaderCredential = "Keyval-Credential"

var (
	userField       = []byte("\n" + api.HeaderUser + ": ")
	credentialField = []byte("\n" + HeaderCredential + ": ")
)

// WithSender puts the user and the credential of a forwarded operation before its other fields.
func WithSender(fields mux.Fields, onBehalfOf, checked string) mux.Fields {
	if onBehalfOf == "" {
		return fields
	}
	all := make(mux.Fields, 0, len(userField)+len(onBehalfOf)+len(credentialField)+len(checked)+len(fields))
	if all = append(append(all, userField...), onBehalfOf...); checked != "" {
		all = append(append(all, credentialField...), checked...)
	}
	return append(all, fields...)
}

// CutSender reverses WithSender.
func CutSender(fields mux.Fields) (onBehalfOf, checked []byte, rest mux.Fields) {
	if onBehalfOf, rest = cutField(fields, userField); onBehalfOf != nil {
		checked, rest = cutField(rest, credentialField)
	}
	return onBehalfOf, checked, rest
}

// cutField returns the value of the first field if that begins with prefix, and the other fields.
func cutField(fields mux.Fields, prefix []byte) (value []byte, rest mux.Fields) {
	value, found := bytes.CutPrefix(fields, prefix)
	if !found {
		return nil, fields
	}
	if end := bytes.IndexByte(value, '\n'); end >= 0 {
		return value[:end], value[end:]
	}
	return value, nil
}
