// Package kubernetes has what keyval knows about the keys and objects that Kubernetes' API server stores.
//
// The results of log entries depend on these functions and constants, so changing one needs a new format.
package kubernetes

import (
	"bytes"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	// Prefix begins the key of each object, unless the API server was given another.
	Prefix = "/registry/"
	// LeasePrefix begins the keys of the leases of nodes and of leader elections.
	LeasePrefix = Prefix + "leases/"
	// EncryptedPrefix begins each object that is encrypted at rest, with any provider.
	EncryptedPrefix = "k8s:enc:"
)

// MarkerKeys returns the keys that show that an API server uses a store, and so will compact it. It creates the
// first at once in a new cluster, but only with its default prefix. It writes the second every five minutes.
func MarkerKeys() [2]string { return [...]string{Prefix + "namespaces/kube-system", "compact_rev_key"} }

// IsObject reports whether key is that of an object.
func IsObject(key string) bool { return strings.HasPrefix(key, Prefix) }

// IsEncrypted reports whether a value with this beginning is encrypted.
func IsEncrypted(head string) bool { return strings.HasPrefix(head, EncryptedPrefix) }

// Resource returns the key of an object up to the end of its resource, as in "/registry/pods/" and
// "/registry/example.com/widgets/", or "" if it has none.
func Resource(key string) string {
	rest, isObject := strings.CutPrefix(key, Prefix)
	segment, rest, found := strings.Cut(rest, "/")
	if strings.Contains(segment, ".") || segment == "services" { // an API group; services and their endpoints
		_, rest, found = strings.Cut(rest, "/")
	}
	if !isObject || !found {
		return ""
	}
	return key[:len(key)-len(rest)]
}

// NamespaceKey returns the key of a namespace's own object.
func NamespaceKey(namespace string) string { return Prefix + "namespaces/" + namespace }

// InNamespace reports whether key is that of a namespace, or of an object in it.
func InNamespace(key, namespace string) bool {
	return key == NamespaceKey(namespace) || strings.HasPrefix(key, Resource(key)+namespace+"/")
}

// IsTerminating reports whether value is an unencrypted object that is marked for deletion.
func IsTerminating(value []byte) bool {
	envelope, isProtobuf := bytes.CutPrefix(value, []byte("k8s\x00"))
	if !isProtobuf {
		return bytes.Contains(value, []byte(`"deletionTimestamp":"`))
	}
	const raw, metadata, deletionTimestamp = 2, 1, 9
	return protobufField(protobufField(protobufField(envelope, raw), metadata), deletionTimestamp) != nil
}

// protobufField returns the first length-delimited field of a message with a number, or nil.
func protobufField(message []byte, number protowire.Number) []byte {
	for len(message) > 0 {
		found, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if found == number && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(message)
			value, _ := protowire.ConsumeBytes(message[tag:])
			return value
		}
		message = message[size:]
	}
	return nil
}
