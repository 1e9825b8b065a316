package config

import "time"

func transactionKeys() []key {
	return []key{
		numberKey("transaction.state.log.num.partitions", func(s *Server) *int32 { return &s.TransactionPartitions }, 50, 1,
			"How many partitions __transaction_state is created with."),
		durationKey("transaction.max.timeout.ms", func(s *Server) *time.Duration { return &s.TransactionMaxTimeout },
			15*time.Minute, time.Millisecond, "The longest transaction timeout that a producer may ask for."),
		durationKey("transactional.id.expiration.ms", func(s *Server) *time.Duration { return &s.TransactionalIDExpiration },
			7*24*time.Hour, time.Millisecond, "How long an unused transactional id is kept."),
	}
}
