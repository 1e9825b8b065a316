// Package capture tests `tidemark capture` against a real PostgreSQL. The tests themselves are in peers/capture_*.py.
package capture
