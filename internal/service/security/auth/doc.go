// Package auth decides what a principal may do. It holds Kafka's ACL model and the [Session] that every listener attaches to
// a connection or request. It does no I/O; subpackages authenticate, and package security stores users and ACLs.
package auth
