package broker

import "github.com/tidemark-io/tidemark/internal/service/backend"

// Queue returns the current numbers.
func (s *Server) Queue() (q backend.Queue) {
	add := func(held int64, waiting int) {
		q.Bytes += held
		q.Waiting += waiting
	}
	add(s.large.used())
	add(s.answers.Used())
	for _, b := range []*budgets{&s.produce, &s.control} {
		add(b.bytes.used())
		add(b.decoded.Used())
	}
	return q
}
