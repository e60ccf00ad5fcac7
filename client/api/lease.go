package api

// LeaseRequest is the body of POST /leases.
type LeaseRequest struct {
	// TTL is how long the lease lasts after its grant and each renewal, in seconds,
	// at least 1.
	TTL uint64 `json:"ttl"`
}

// Lease is the response to POST /leases, POST /leases/{id}/keepalive and GET /leases/{id}.
type Lease struct {
	ID string `json:"id"`
	// TTL is how long it lasts after its grant and each renewal, in seconds.
	TTL uint64 `json:"ttl"`
	// Remaining is how many whole seconds are left; absent where it is not known.
	Remaining *uint64 `json:"remaining,omitempty"`
	// Keys are the keys attached to the lease, without values. Only GET /leases/{id} returns
	// them.
	Keys []KeyValue `json:"keys,omitempty"`
}

// Leases is the response to GET /leases.
type Leases struct {
	Leases []Lease `json:"leases"`
}
