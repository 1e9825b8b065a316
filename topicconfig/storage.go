package topicconfig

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
