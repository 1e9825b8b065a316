// Package txn is the state machine of Kafka's transaction coordinator, for both protocol versions (KIP-890).
//
// A [Shard] holds the transactional ids of one partition of __transaction_state. A request and the time go in; an
// [Output] comes out. It has no clock, goroutine or I/O.
//
//	Empty ─► Ongoing ─► PrepareCommit ─► CompleteCommit ─► Ongoing ...
//	                 └► PrepareAbort  ─► CompleteAbort
//
// The Prepare record is the decision. Markers are written only after it is durable, and the Complete record only after
// every marker is durable, so a coordinator that finds a Prepare record writes the markers again.
//
// A request that arrives while markers are being written waits for them, where Kafka answers CONCURRENT_TRANSACTIONS
// and has the client back off.
package txn
