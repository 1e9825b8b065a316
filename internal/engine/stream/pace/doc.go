// Package pace spaces calls to a store: retries that also cover the catalog, and a bandwidth limit.
package pace
