package hosting

import (
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// followProducerExpiry applies the current expiry of producers. A value that cannot be parsed, which another version of
// the server may have accepted, is ignored in favour of the node's configuration.
func (s *Set) followProducerExpiry() {
	value, _ := s.catalog.NodeConfigs().Value(backend.ProducerIDExpiration)
	ms, err := strconv.ParseInt(strings.TrimSpace(value), 10, 32)
	if err != nil || ms < 1 {
		ms = 0
	}
	s.maintainer.SetProducerExpiry(time.Duration(ms) * time.Millisecond)
}
