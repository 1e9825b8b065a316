package nodetest

import (
	"testing"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

// Storage is where the machines of a test keep their topics, the internal ones too.
type Storage topicconfig.Storage

// OnEachStorage runs a test with topics on disk, and again with topics in an object store.
func OnEachStorage(t *testing.T, test func(*testing.T, Storage)) {
	for _, storage := range []topicconfig.Storage{topicconfig.StorageDisk, topicconfig.StorageObject} {
		t.Run(string(storage), func(t *testing.T) { test(t, Storage(storage)) })
	}
}

// OnDisk reports whether topics have replicas on the machines' disks.
func (s Storage) OnDisk() bool { return topicconfig.Storage(s).OnDisk() }

// New is [New] with this storage as the default.
func (s Storage) New(t testing.TB) *Machine { return s.configure([]*Machine{New(t)})[0] }

// NewCluster is [NewCluster] with this storage as the default.
func (s Storage) NewCluster(t testing.TB, size int) []*Machine {
	return s.configure(NewCluster(t, size))
}

func (s Storage) configure(machines []*Machine) []*Machine {
	if s.OnDisk() {
		return machines
	}
	if len(machines) > 1 {
		ShareStore(machines)
	}
	for _, m := range machines {
		m.Config.TopicDefaults = map[string]string{topicconfig.StorageName: string(s)}
	}
	return machines
}
