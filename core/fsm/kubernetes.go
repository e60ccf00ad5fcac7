package fsm

import (
	"bytes"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file has what quotas know of the way that Kubernetes stores its objects.

const kubernetesPrefix = "/registry/"

// NodeLeaseGroup is the group (see [GroupOf]) with the leases of Kubernetes' nodes and its leader elections.
const NodeLeaseGroup = kubernetesPrefix + "leases/"

// kubernetesKeys show that an API server uses the cluster. It writes the first only with its default
// prefix, and the second only after five minutes.
var kubernetesKeys = [][]byte{[]byte(kubernetesPrefix + "namespaces/kube-system"), []byte("compact_rev_key")}

// resourceEnd returns the position after the resource in a key below kubernetesPrefix, or 0 if it has none.
func resourceEnd(key string) int {
	end := segmentEnd(key, len(kubernetesPrefix))
	// An API group has a dot. Services and their endpoints share a segment.
	if segment := key[min(end, len(kubernetesPrefix)):end]; strings.Contains(segment, ".") || segment == "services/" {
		return segmentEnd(key, end)
	}
	return end
}

// isTerminating reports whether value is an unencrypted object that is marked for deletion.
func isTerminating(value []byte) bool {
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
