// Package cache holds an engine's caches: the log cache of recently acknowledged records, and the caches of blocks and indexes
// read from data objects.
package cache
