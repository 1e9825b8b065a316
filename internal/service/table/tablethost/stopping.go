package tablethost

import "github.com/tidemark-io/tidemark/internal/meta"

// isClusterStopping reports whether some nodes are stopping and none is active. Whatever they still do then lengthens an outage.
func isClusterStopping(view *meta.State) (isStopping bool) {
	for b := range view.Brokers() {
		if b.State == meta.BrokerActive {
			return false
		}
		isStopping = isStopping || b.State == meta.BrokerStopping
	}
	return isStopping
}
