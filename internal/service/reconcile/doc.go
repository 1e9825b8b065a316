// Package reconcile makes a node's local state follow the metadata log.
package reconcile
