// Package doctor diagnoses current and upcoming problems of a cluster or a machine, and suggests
// fixes. It sends each member a few small requests, concurrently and with a timeout, so that it
// does not burden a struggling cluster and still finishes when nodes are down.
//
// Each kind of finding is an entry in [Conditions], from which docs/reference/doctor.md is generated.
package doctor
