// Package interop tests tidemark against the clients, the tools and the broker that people really use. It is a module of
// its own so that none of them becomes a dependency of tidemark.
//
// setup.sh installs the peers; then
//
//	go test ./clients
//
// in this directory builds tidemark from the tree around it and starts it on free ports. A peer that is missing fails the
// tests; nothing is skipped. docs/developing/testing.md says what each folder proves.
//
// INTEROP_SERVER=kafka runs clients, answers and diskformat with Apache Kafka as the server, which shows that they require
// nothing that Kafka itself does not do.
package interop
