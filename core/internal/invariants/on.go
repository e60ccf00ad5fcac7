//go:build race || keyval_invariants

package invariants

// Enabled reports whether this build checks invariants.
const Enabled = true
