package topicconfig

// MinInSyncName is the setting whose default depends on a partition's number of replicas.
const MinInSyncName = "min.insync.replicas"

// ChosenMinInSync returns min.insync.replicas if the topic or a default of the server sets it, and otherwise 0.
func (c Config) ChosenMinInSync() int {
	if !c.isMinInSyncChosen {
		return 0
	}
	return int(c.MinInsyncReplicas)
}

// MinInSync returns how many of a partition's replicas must have a record, given [Config.ChosenMinInSync]. By default that is two if
// the partition can lose a replica and still have two.
func MinInSync(chosen, replicas int) int {
	switch {
	case chosen > 0:
		return min(chosen, replicas)
	case replicas >= 3:
		return 2
	}
	return min(1, replicas)
}
