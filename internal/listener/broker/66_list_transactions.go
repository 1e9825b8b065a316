package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/fullmatch"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # ListTransactions (66): versions 0-2
//
// Lists the transactional ids that this node coordinates and the client may describe.
//
//	v1  only transactions that have been open for longer than a duration
//	v2  only ids that match a regular expression (RE2) as a whole
//
// Errors: INVALID_REGULAR_EXPRESSION, COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE.
func listTransactionsAPI() api {
	return api{
		key: 66, name: "ListTransactions", min: 0, max: 2, served: 0, flexible: 0,
		shape:  shape{listOf(100, text()), listOf(16, fixed(8)), fixed(8).since(1), text().since(2)},
		access: access{inHandler: true},
		handle: transactional(kmsg.NewPtrListTransactionsRequest, (*call).listTransactions),
	}
}

func (c *call) listTransactions(req *kmsg.ListTransactionsRequest) (answer, error) {
	resp := kmsg.NewPtrListTransactionsResponse()
	wanted := map[txn.Status]bool{}
	for _, name := range req.StateFilters {
		if status, ok := txn.ParseStatus(name); ok {
			wanted[status] = true
		} else {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, name)
		}
	}
	expression := known(req.TransactionalIDPattern)
	pattern, err := fullmatch.Compile(expression)
	if err != nil {
		resp.ErrorCode = codeOf(err)
		return c.reply(resp), nil
	}
	ctx, cancel := context.WithTimeout(c.conn.ctx, groupTimeout)
	defer cancel()
	var all []txn.Record
	shards := backend.Tagged(&req.UnknownTags, kafkaext.ShardsTag)
	if shards != nil {
		all, err = c.server.options.Transactions.ListShards(ctx, shards)
	} else {
		all, err = c.server.options.Transactions.List(ctx)
	}
	resp.ErrorCode = codeOf(err)
	slices.Sort(req.ProducerIDFilters)
	for _, r := range all {
		s := r.State
		_, named := slices.BinarySearch(req.ProducerIDFilters, s.Producer.ID)
		if (len(req.StateFilters) == 0 || wanted[s.Status]) &&
			(len(req.ProducerIDFilters) == 0 || named) &&
			(req.DurationFilterMillis < 0 || (s.Status.Open() && c.arrived.UnixMilli()-s.StartedMs > req.DurationFilterMillis)) &&
			(expression == "" || pattern.Match(r.ID)) &&
			c.allowed(auth.Describe, auth.TransactionalID(r.ID)) {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: r.ID, ProducerID: s.Producer.ID, TransactionState: s.Status.String(),
			})
		}
	}
	return c.reply(resp), nil
}
