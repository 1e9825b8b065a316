// Package streamhost runs a node's stream engine, which stores the logs of all its buckets in the object store.
//
// The engine knows only a store and a catalog. This package opens and checks the stores, divides the engine's memory, connects it to
// the metadata, and replaces it when it fails. On the node that holds the metadata lease, it also takes over the write-ahead logs
// (WALs) of dead nodes. The engine starts only when it is needed, so a node with only disk topics uses no store.
// docs/developing/protocol.md says why a takeover is safe.
//
// # Invariants
//
//   - A node has at most one engine, and each begins an epoch of the node that no engine has had.
//   - A store is used only after it has shown the required features, and a mark that says that it is this cluster's. Each cluster
//     numbers its objects from 0, so two would take each other's objects for garbage.
//   - Whoever gets the store from [Host.Bucket] deletes nothing before the store's copy of the metadata is current; see package
//     storecatalog.
//   - The metadata says which store has the WALs, and that changes only while every WAL is closed.
//   - That a node is dead is only a guess. A wrong guess loses nothing: the takeover fences the node, which returns in a new epoch.
//
// # Locks
//
// Host.turn is a lock that can be waited for under a context. It is held to open the stores, and to start or close the engine, so its
// holder may wait for the store for a long time. Whatever must work during an outage therefore does without it: health checks read
// atomic fields, and withdrawal has a mutex of its own.
//
// # Example: one node loses the object store
//
//  1. Node A's requests fail. That alone decides nothing, since a request may fail on any node. A tests the store, and the test fails.
//  2. A reports that in the metadata. Node B then reaches the store, and says so. Without such an answer, all nodes would just wait.
//  3. A withdraws: it stops its engine as a crash would, which fails the waiting appends, so that their clients go elsewhere.
//  4. The holder of the lease takes over A's WAL, and other nodes open A's buckets with every acknowledged row.
//  5. When its tests pass again, A gets a new epoch, and may start an engine.
package streamhost
