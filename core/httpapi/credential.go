package httpapi

import (
	"bytes"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

// headerCredential accompanies [api.HeaderUser], and holds [service.Credentials.Checked]. Earlier
// releases ignore it.
const headerCredential = "Keyval-Credential" //nolint:gosec // a name

var (
	userField       = []byte("\n" + api.HeaderUser + ": ")
	credentialField = []byte("\n" + headerCredential + ": ")
)

// withSender puts the user and the credential of a forwarded operation before its other fields.
func withSender(fields mux.Fields, onBehalfOf, checked string) mux.Fields {
	if onBehalfOf == "" {
		return fields
	}
	all := make(mux.Fields, 0, len(userField)+len(onBehalfOf)+len(credentialField)+len(checked)+len(fields))
	if all = append(append(all, userField...), onBehalfOf...); checked != "" {
		all = append(append(all, credentialField...), checked...)
	}
	return append(all, fields...)
}

// cutSender reverses withSender.
func cutSender(fields mux.Fields) (onBehalfOf, checked []byte, rest mux.Fields) {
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
