package topicconfig

// StorageName is the name of the setting that holds a [Storage].
const StorageName = "tidemark.storage"

// Storage is the value of tidemark.storage: where a topic's records are.
type Storage string

const (
	// StorageDisk keeps records in Kafka's format on the disks of the replicas.
	StorageDisk Storage = "disk"
	// StorageObject keeps records in log tablets on the object store.
	StorageObject Storage = "object"
	// StorageChangelog makes the topic a read-only view of the changelog of the primary-key table of the same name.
	StorageChangelog Storage = "changelog"
)

// OnDisk reports whether the topic's partitions have directories and replicas. Otherwise they are buckets of a table.
func (s Storage) OnDisk() bool { return s != StorageObject && s != StorageChangelog }

func storageConflicts(c *Config) []error {
	name, what := "cleanup.policy", "compaction"
	switch {
	case c.Storage.OnDisk():
		return nil
	case c.RemoteStorageEnable:
		name, what = "remote.storage.enable", "tiered storage"
	case c.Storage == StorageObject || !c.CleanupPolicy.Compacts():
		return nil
	}
	return []error{&ConflictError{Names: []string{name, StorageName}, Reason: what + " needs " + StorageName + "=disk"}}
}

// CheckChange returns a [*InvalidError] if an existing topic cannot go from one valid configuration to another.
func CheckChange(from, to Config) error {
	var conflict *ConflictError
	switch {
	case from.Storage != to.Storage:
		conflict = &ConflictError{Names: []string{StorageName}, Reason: StorageName + " is fixed when the topic is created; 'tidemark topic move' converts a disk topic"}
	case from.Storage == StorageChangelog && len(Changed(from, to)) > 0:
		conflict = &ConflictError{Names: []string{StorageName}, Reason: "a changelog topic has no settings: alter its table"}
	case from.RemoteStorageEnable && !to.RemoteStorageEnable && !to.RemoteLogDeleteOnDisable:
		conflict = &ConflictError{
			Names: []string{"remote.storage.enable", "remote.log.delete.on.disable"},
			Reason: "turning remote.storage.enable off loses the tiered records: confirm with remote.log.delete.on.disable=true, " +
				"or keep them readable with remote.log.copy.disable=true",
		}
	default:
		return nil
	}
	return &InvalidError{Violations: []error{conflict}}
}
