package meta

// WALStoreKey is the key that says in which object store the nodes' write-ahead logs are. From [LevelRelease090] on, a put of it is
// rejected as [StreamNotClosed] while any of them is open. So a log is recovered from the store in which it was written.
const WALStoreKey = "streams/wal-store"

func (s *State) checkWALsAreClosed() Result {
	for node := range s.Nodes() {
		if node.WALEpoch != cleanWAL {
			return reject(StreamNotClosed, "node %d has not closed its write-ahead log", node.ID)
		}
	}
	return Result{}
}
