package producer

import "time"

// A request with an idempotency key is written as the only batch of a producer whose id is a hash of that request, so that the log
// finds a retry, also after a failover. Such ids lie far above those that are assigned, and are forgotten sooner.
const (
	// FirstOneTimeID is the lowest of these ids, and their number. The highest has 48 bits, which is what object topics take.
	FirstOneTimeID = 1 << 47
	// OneTimeExpiration is the longest for which one is remembered.
	OneTimeExpiration = 15 * time.Minute
)

func expirationOf(id, expirationMs int64) int64 {
	if id >= FirstOneTimeID && id < 2*FirstOneTimeID {
		return min(expirationMs, OneTimeExpiration.Milliseconds())
	}
	return expirationMs
}
