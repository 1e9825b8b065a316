package producer

import "github.com/tidemark-io/tidemark/internal/base/invariant"

// checkedProducers keeps the check cheap, since it runs for every read.
const checkedProducers = 16

// checkTransactions checks the lists whose first entries give the last stable offset.
func (p *State) checkTransactions() {
	if len(p.Producers) > checkedProducers {
		return
	}
	open := 0
	for _, e := range p.Producers {
		if e.TxnFirst >= 0 {
			open++
		}
	}
	invariant.Check(open == len(p.Ongoing), "each of %d open transactions holds back the last stable offset: %v", open, p.Ongoing)
	for i := 1; i < len(p.Ongoing); i++ {
		invariant.Check(p.Ongoing[i-1].First <= p.Ongoing[i].First, "open transactions are in order: %v", p.Ongoing)
	}
	for i := 1; i < len(p.held); i++ {
		invariant.Check(p.held[i-1].first <= p.held[i].first, "transactions with uncommitted markers are in order: %v", p.held)
	}
}
