// Package pace spaces calls to a store: backoff, retries and a bandwidth limit.
package pace
