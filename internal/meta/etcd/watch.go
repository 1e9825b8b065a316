package etcd

import (
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// Notify returns the channel that receives when the head may have moved.
func (b *Backend) Notify() <-chan struct{} { return b.notify }

// wake notifies waiters that there may be new entries.
func (b *Backend) wake() {
	select {
	case b.notify <- struct{}{}:
	default:
	}
}

// watch wakes waiters when the head moves after a revision, until Close. If etcd loses the position, or its history no
// longer reaches back to it, the watch begins again from the present and wakes them for what it may have missed.
func (b *Backend) watch(revision int64) {
	defer close(b.watched)
	for b.life.Err() == nil {
		wait := retryAfter
		// The notice that the watch exists wakes them for what was appended while there was none.
		options := []clientv3.OpOption{clientv3.WithKeysOnly(), clientv3.WithCreatedNotify()}
		if revision > 0 {
			options = append(options, clientv3.WithRev(revision+1))
		}
		// A watcher keeps its stream if a watch ends before the member has confirmed it. With the client's own watcher, the next
		// watch would go to the same silent member.
		watcher := clientv3.NewWatcher(b.client)
		for event := range watcher.Watch(clientv3.WithRequireLeader(b.route()), b.keys.head(), options...) {
			if event.Err() != nil {
				if isRefusedLogin(event.Err()) {
					wait = loginPause
				}
				break
			}
			b.wake()
		}
		_ = watcher.Close() // its error is that of the stream, which is replaced
		revision = 0
		b.wake()
		_ = backoff.Sleep(b.life, wait)
	}
}
