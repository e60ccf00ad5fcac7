package api

import (
	"cmp"
	"fmt"
)

// QuotaVersion is the MinVersion of a [Status] from which prefixes can have quotas, and the cluster a
// reserve.
const QuotaVersion = 9

// PrefixUsage is what a prefix or one key uses. Its JSON has "encoding" for the prefix, as described at
// [Base64].
type PrefixUsage struct {
	Prefix string `json:"prefix"`
	// IsKey means that it covers only the key Prefix.
	IsKey bool `json:"is_key,omitempty"`
	// Keys and Bytes are exact, and Bytes is what counts toward quotas.
	Keys  int64 `json:"keys"`
	Bytes int64 `json:"bytes"`
	// WritesPerSecond includes deletions. GrowthPerSecond is in bytes, and can be negative.
	WritesPerSecond float64 `json:"writes_per_second"`
	GrowthPerSecond float64 `json:"growth_per_second"`
}

// LeaseUsage is the number of leases, and what they count toward the cluster's quota without their keys.
type LeaseUsage struct {
	Count int64 `json:"count"`
	Bytes int64 `json:"bytes"`
}

// UsageReport is the response to GET /usage. It has only what the user may read.
type UsageReport struct {
	// Total is absent unless the user may read the whole prefix.
	Total *PrefixUsage `json:"total,omitempty"`
	// Leases is present with the total of the empty prefix, if there are any. Total does not include them.
	Leases *LeaseUsage `json:"leases,omitempty"`
	// Parts are the largest prefixes and keys one level deeper, and then the busiest of the others.
	Parts []PrefixUsage `json:"parts"`
	// More means that there are other parts.
	More bool `json:"more,omitempty"`
	// WindowSeconds is the time that the rates cover, or 0 if they are unknown. Estimated means that they
	// come from a sample of the writes.
	WindowSeconds float64 `json:"window_seconds"`
	Estimated     bool    `json:"estimated,omitempty"`
}

// QuotaLimits is the body of PUT /quotas. A limit of 0 is none, but a quota needs one.
type QuotaLimits struct {
	MaxBytes uint64 `json:"max_bytes,omitempty"`
	MaxKeys  uint64 `json:"max_keys,omitempty"`
}

// Quota is the quota of a prefix, and what the prefix uses. Its JSON has "encoding" for the prefix.
type Quota struct {
	Prefix string `json:"prefix"`
	QuotaLimits
	Keys  int64 `json:"keys"`
	Bytes int64 `json:"bytes"`
}

// Quotas is the response to GET /quotas, in the order of the prefixes.
type Quotas struct {
	Quotas []Quota `json:"quotas"`
}

// Kinds of a [PrefixWarning].
const (
	PrefixCause = "cause" // it grows fastest, or is the largest, while the cluster's quota runs out
	PrefixFull  = "full"  // it uses 90% of its own quota, or all of its share of the reserve
)

// PrefixWarning is a warning about the space that a prefix uses.
type PrefixWarning struct {
	Kind string `json:"kind"`
	// Prefix is empty if the user may not read it, or if it is not UTF-8.
	Prefix string `json:"prefix,omitempty"`
	// Other is set instead of Prefix if the warning is not about one prefix, but for example about leases.
	Other string `json:"other,omitempty"`
	// Share reports that what is full is a share of the cluster's quota, and not a quota of its own.
	Share bool `json:"share,omitempty"`
	// Message continues a sentence that begins with the prefix. It may change between releases.
	Message string `json:"message"`
}

// String returns the whole sentence.
func (w PrefixWarning) String() string {
	if w.Prefix == "" {
		return cmp.Or(w.Other, "a prefix") + " " + w.Message
	}
	return fmt.Sprintf("the prefix %q %s", w.Prefix, w.Message)
}

// Redacted returns w if its prefix is visible, and otherwise a warning that tells neither its name nor its size.
func (w PrefixWarning) Redacted(visible func(prefix string) bool) PrefixWarning {
	if w.Other == "" && !visible(w.Prefix) { // a prefix that is not UTF-8 counts as the empty one
		w.Prefix, w.Share, w.Message = "", false, "is at or near its limit"
		if w.Kind == PrefixCause {
			w.Message = "is the cause"
		}
	}
	return w
}

// Redacted returns a copy of u that names only visible prefixes, or nil if u is nil.
func (u *Usage) Redacted(visible func(prefix string) bool) *Usage {
	if u == nil {
		return nil
	}
	redacted := *u
	redacted.Prefixes = nil
	for _, w := range u.Prefixes {
		redacted.Prefixes = append(redacted.Prefixes, w.Redacted(visible))
	}
	return &redacted
}

type (
	plainPrefixUsage PrefixUsage
	plainQuota       Quota

	jsonPrefixUsage struct {
		plainPrefixUsage
		Encoding string `json:"encoding,omitempty"`
	}
	jsonQuota struct {
		plainQuota
		Encoding string `json:"encoding,omitempty"`
	}
)

// MarshalJSON implements [json.Marshaler].
func (u PrefixUsage) MarshalJSON() ([]byte, error) {
	j := jsonPrefixUsage{plainPrefixUsage: plainPrefixUsage(u)}
	j.Encoding = encode(&j.Prefix)
	return marshal(j)
}

// UnmarshalJSON implements [json.Unmarshaler].
func (u *PrefixUsage) UnmarshalJSON(b []byte) error {
	var j jsonPrefixUsage
	if err := unmarshal(b, &j); err != nil {
		return err
	}
	*u = PrefixUsage(j.plainPrefixUsage)
	return decode(j.Encoding, &u.Prefix)
}

// MarshalJSON implements [json.Marshaler].
func (q Quota) MarshalJSON() ([]byte, error) {
	j := jsonQuota{plainQuota: plainQuota(q)}
	j.Encoding = encode(&j.Prefix)
	return marshal(j)
}

// UnmarshalJSON implements [json.Unmarshaler].
func (q *Quota) UnmarshalJSON(b []byte) error {
	var j jsonQuota
	if err := unmarshal(b, &j); err != nil {
		return err
	}
	*q = Quota(j.plainQuota)
	return decode(j.Encoding, &q.Prefix)
}
