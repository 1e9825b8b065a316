// Package serverconf turns flags, environment and file into a node's configuration, and explains why a start failed.
package serverconf
