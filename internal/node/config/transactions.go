package config

import (
	"time"

	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
)

func transactionKeys() []key {
	return []key{
		numberKey("transaction.state.log.num.partitions", func(s *Server) *int32 { return &s.Transactions.Partitions }, grouphost.DefaultTxnPartitions, 1,
			"How many partitions __transaction_state is created with."),
		durationKey("transaction.max.timeout.ms", func(s *Server) *time.Duration { return &s.Transactions.MaxTimeout },
			grouphost.DefaultTxnMaxTimeout, time.Millisecond, "The longest transaction timeout that a producer may ask for."),
		durationKey("transactional.id.expiration.ms", func(s *Server) *time.Duration { return &s.Transactions.IDExpiration },
			grouphost.DefaultTxnIDExpiration, time.Millisecond, "How long an unused transactional id is kept."),
	}
}
