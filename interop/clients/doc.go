// Package clients tests real clients. Each writes what franz-go reads and reads what franz-go wrote: each codec, idempotent
// and not, headers, nulls, empty values, and values of 20 MiB. Their consumer groups form, lose members and continue, and their
// transactions survive kills. franz-go's own test suite runs too.
package clients
