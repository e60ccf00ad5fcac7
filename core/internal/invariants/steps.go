package invariants

// Steps counts the calls of [Step], unless it is nil. TestCallsPayOnlyForTheirRange in etcdapi sets it.
var Steps *uint64

// Step counts a visit to a key, a change or a lease, in builds that check invariants. Concurrent steps
// may be lost: an atomic counter would order goroutines, and so hide their data races.
//
//go:norace
func Step() {
	if Enabled {
		if steps := Steps; steps != nil {
			*steps++
		}
	}
}
