// Package wal is a node's write-ahead log on an object store: group commit, trimming, and the fence that ends an epoch.
package wal
