package api

// Types of events, which are also the "event" of Server-Sent Events.
const (
	EventPut    = "put"
	EventDelete = "delete"
	// EventProgress carries a [Progress] and reports no change.
	EventProgress = "progress"
	// EventError carries a [Problem] and ends the stream.
	EventError = "error"
	// EventReset carries a [Problem]: the watch has missed changes, so the client must read
	// the keys again. The watch continues after the event's id. Only clients that explicitly
	// accept text/event-stream receive it; for others the watch ends.
	EventReset = "reset"
)

// Event is a change of a key, as GET /watch sends it. Its JSON is that of the
// [KeyValue], with "type" and "id".
type Event struct {
	Type string
	// ID is the position to resume from, as Last-Event-ID or "since": REVISION.N inside a
	// revision, and REVISION for its last event.
	ID string
	// KeyValue is what was written. For a deletion it holds the key and, as ModRevision, the
	// revision of the deletion.
	KeyValue
}

type jsonEvent struct {
	Type string `json:"type"`
	ID   string `json:"id"`
	jsonKeyValue
}

// MarshalJSON implements [json.Marshaler].
func (e Event) MarshalJSON() ([]byte, error) {
	return marshal(jsonEvent{e.Type, e.ID, e.wire()})
}

// UnmarshalJSON implements [json.Unmarshaler].
func (e *Event) UnmarshalJSON(b []byte) error {
	if *e = (Event{}); scan(b, e.scan) {
		return nil
	}
	var j jsonEvent
	err := unmarshal(b, &j)
	if err == nil {
		e.Type, e.ID = j.Type, j.ID
		e.KeyValue, err = j.keyValue()
	}
	return err
}

// Progress reports that a watch has seen all changes up to Revision.
type Progress struct {
	Revision uint64 `json:"revision"`
	// ClusterID identifies the cluster that Revision belongs to. It is in the body because a
	// browser's EventSource reconnects automatically and hides response headers.
	ClusterID string `json:"cluster_id,omitempty"`
}

// Events is the response to GET /watch with "wait", a long poll.
type Events struct {
	// Revision is the revision up to which the response is complete.
	Revision uint64 `json:"revision"`
	// Events is empty if nothing changed before the timeout.
	Events []Event `json:"events"`
	// Next is the position to resume from, as "since".
	Next string `json:"next"`
}
