// Package txnconfig has the settings of the transaction coordinator. Package node exports them, so the type keeps its released name.
package txnconfig

import "time"

// Config configures the transaction coordinator. Zero values take the defaults.
type Config struct {
	Partitions   int32         // transaction.state.log.num.partitions, used when the topic is created
	MaxTimeout   time.Duration // transaction.max.timeout.ms
	IDExpiration time.Duration // transactional.id.expiration.ms
}
