//go:build !tidemark_invariants

package invariant

// Enabled says whether this build checks its invariants.
const Enabled = false
