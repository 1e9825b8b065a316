// Package house tests the rules of this repository: the order of imports in LAYERS.md, which third-party modules a library
// may reach, and what no package may do behind its callers' backs. It has no code to import.
package house
