package console

import (
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

func (r *request) listTransactions() (any, error) {
	listed, err := r.admin.ListTransactions(r.ctx, nil, []string{"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"})
	r.tolerate("transactions", err)
	ids := slices.DeleteFunc(listed.TransactionalIDs(), func(id string) bool { return !r.session.Allowed(auth.Describe, auth.TransactionalID(id)) })
	open := []object{}
	if len(ids) == 0 { // none would mean all below
		return object{"transactions": open}, nil
	}
	described, err := r.admin.DescribeTransactions(r.ctx, ids...)
	r.tolerate("transactions", err)
	for _, t := range described.Sorted() {
		partitions := []string{}
		t.Topics.Each(func(topic string, partition int32) {
			if r.mayDescribe(topic) {
				partitions = append(partitions, fmt.Sprintf("%s-%d", topic, partition))
			}
		})
		slices.Sort(partitions)
		if t.Err == nil && t.StartTimestamp > 0 {
			open = append(open, object{
				"id": t.TxnID, "state": t.State, "producer": t.ProducerID, "epoch": t.ProducerEpoch, "partitions": partitions,
				"age_ms": time.Now().UnixMilli() - t.StartTimestamp, "timeout_ms": t.TimeoutMillis,
			})
		}
	}
	return object{"transactions": open}, nil
}
